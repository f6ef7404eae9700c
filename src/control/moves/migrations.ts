/** Accepts users' requests to move a running VM to another node, or to cancel that. The nodes do the rest. */
import { vmAdmit } from "#gen/telemetry/spans.ts";
import { parseNodeId, parseVmReference } from "#model/names.ts";
import type { Vm } from "#model/vm/vm.ts";
import { findVm } from "#store/cache/find.ts";
import type { MigrationRepository } from "#store/repositories/migration-repository.ts";
import { planCancellation, planMigration } from "./plan-migration.ts";
import { type AdmissionOptions, admit } from "../admission.ts";
import type { Request } from "../request.ts";

export interface MigrateVm extends Request {
  /** Name or ID. */
  readonly vm: string;
  /** Empty: the node on which the VM fits best. */
  readonly node: string;
}

export interface Migrations {
  /** @throws BlixardError INVALID_ARGUMENT, VM_NOT_FOUND, NODE_NOT_FOUND, VM_STATE_CONFLICT, OPERATION_ID_REUSED, STORE_* */
  migrate(request: MigrateVm, signal?: AbortSignal): Promise<Vm>;
  /** @throws BlixardError INVALID_ARGUMENT, VM_NOT_FOUND, VM_STATE_CONFLICT, OPERATION_ID_REUSED, STORE_* */
  cancel(request: Omit<MigrateVm, "node">, signal?: AbortSignal): Promise<Vm>;
}

export interface MigrationsOptions extends AdmissionOptions {
  readonly repository: Pick<MigrationRepository, "begin" | "cancel">;
  readonly maximumVmsPerNode: number;
}

export function createMigrations(options: MigrationsOptions): Migrations {
  const { repository, cache, maximumVmsPerNode } = options;
  const describe = (reference: string, project: string | undefined) => ({
    "blixard.vm.id": cache.snapshot().findVm(reference, project)?.intent.id ?? "",
    "blixard.vm.operation": "migrate" as const,
  });
  return {
    async migrate(request, signal) {
      const reference = parseVmReference(request.vm);
      const toNodeId = request.node === "" ? undefined : parseNodeId(request.node);
      const begun = await admit(options, request, signal, {
        action: "migrate VM",
        content: { node: toNodeId },
        span: vmAdmit,
        attributes: ({ project }) => describe(reference, project),
        write(operation) {
          const { trace, timeMs, caller } = operation;
          const plan = () => {
            const view = cache.snapshot();
            const found = findVm(view, reference, operation.project);
            const wanted = { toNodeId, reason: "requested", trace, timeMs, caller, maximumVmsPerNode } as const;
            const planned = planMigration(view, found, wanted);
            const placement = { ...planned.placement.value, migration: planned.migration };
            return { ...planned, answer: { ...found, placement } };
          };
          return repository.begin({ ...operation, vm: reference }, plan, { signal });
        },
      });
      return begun.vm;
    },
    async cancel(request, signal) {
      const reference = parseVmReference(request.vm);
      const cancelled = await admit(options, request, signal, {
        action: "cancel the migration of VM",
        content: {},
        span: vmAdmit,
        attributes: ({ project }) => describe(reference, project),
        write(operation) {
          const plan = () => {
            const view = cache.snapshot();
            const found = findVm(view, reference, operation.project);
            const planned = planCancellation(view, found, operation.timeMs);
            return { ...planned, answer: { ...found, placement: planned.next } };
          };
          return repository.cancel({ ...operation, vm: reference }, plan, { signal });
        },
      });
      return cancelled.vm;
    },
  };
}
