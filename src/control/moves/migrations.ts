/** Accepts users' requests to move a running VM to another node. The nodes do the rest. */
import { vmAdmit } from "#gen/telemetry/spans.ts";
import { parseNodeId, parseVmReference } from "#model/names.ts";
import type { Vm } from "#model/vm/vm.ts";
import { findVm } from "#store/cache/find.ts";
import type { MigrationRepository } from "#store/repositories/migration-repository.ts";
import { readBack } from "#store/cache/read-back.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { planMigration } from "./plan-migration.ts";
import { beginProjectOperation, type OperationSource, type RequestOptions } from "../request.ts";

export interface MigrateVm {
  /** Name or ID. */
  readonly vm: string;
  /** Empty: the node on which the VM fits best. */
  readonly node: string;
}

export interface Migrations {
  /** @throws BlixardError INVALID_ARGUMENT, VM_NOT_FOUND, NODE_NOT_FOUND, VM_STATE_CONFLICT, OPERATION_ID_REUSED, STORE_* */
  migrate(request: MigrateVm, options?: RequestOptions): Promise<Vm>;
}

export interface MigrationsOptions extends OperationSource {
  readonly repository: Pick<MigrationRepository, "begin">;
  readonly cache: Pick<WatchCache, "snapshot" | "waitForRevision">;
  readonly clock: Parameters<typeof readBack>[1];
  readonly maximumVmsPerNode: number;
  readonly telemetry: Telemetry;
}

export function createMigrations(options: MigrationsOptions): Migrations {
  const { repository, cache, clock, maximumVmsPerNode, telemetry } = options;
  return {
    async migrate({ vm, node }, request) {
      const reference = parseVmReference(vm);
      const toNodeId = node === "" ? undefined : parseNodeId(node);
      const operation = beginProjectOperation(options, request, "migrate VM", { node: toNodeId });
      const trace = telemetry.tracing.active();
      const attributes = {
        "blixard.vm.id": cache.snapshot().findVm(reference, operation.project)?.intent.id ?? "",
        "blixard.vm.operation": "migrate",
        "blixard.operation.id": operation.operationId,
      } as const;
      const begun = await telemetry.tracing.span(vmAdmit, { attributes }, () =>
        repository.begin(
          { ...operation, vm: reference },
          () => {
            const view = cache.snapshot();
            const found = findVm(view, reference, operation.project);
            const { timeMs } = operation;
            const planned = planMigration(view, found, {
              toNodeId,
              reason: "requested",
              trace,
              timeMs,
              maximumVmsPerNode,
            });
            const placement = { ...planned.placement.value, migration: planned.migration };
            return { ...planned, answer: { ...found, placement } };
          },
          request,
        ),
      );
      await readBack(cache, clock, begun.revision, request?.signal);
      return begun.vm;
    },
  };
}
