/** Accepts users' requests to move a running VM, to cancel that, to compare its copies, or to change its snapshots. The nodes do the rest. */
import { vmAdmit } from "#gen/telemetry/spans.ts";
import { parseNodeId, parseVmReference } from "#model/names.ts";
import { beginMigration } from "#model/vm/vm-migration.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm } from "#model/vm/vm.ts";
import { findVm } from "#store/cache/find.ts";
import type { PlacementRepository } from "#store/repositories/placement-repository.ts";
import { recordsOf } from "#store/writes/placement-write.ts";
import { type AdmissionOptions, admit, type AdmittedOperation } from "../admission.ts";
import { planScrub } from "#disks/leader/plan-scrub.ts";
import { createSnapshotRecorder, type RecordSnapshot } from "#disks/leader/requested-snapshots.ts";
import type { Request } from "../request.ts";
import { planCancellation, planMigration } from "./plan-migration.ts";

interface AboutVm extends Request {
  /** The name or the ID of the VM. */
  readonly vm: string;
}

/** Every method can throw BlixardError INVALID_ARGUMENT, VM_NOT_FOUND, VM_STATE_CONFLICT, OPERATION_ID_REUSED and STORE_*. */
export interface PlacementRequests {
  /** If `node` is empty, the VM moves to where it fits best. @throws BlixardError NODE_NOT_FOUND */
  migrate(request: AboutVm & { readonly node: string }, signal?: AbortSignal): Promise<Vm>;
  cancelMigration(request: AboutVm, signal?: AbortSignal): Promise<Vm>;
  scrub(request: AboutVm & { readonly repair: boolean }, signal?: AbortSignal): Promise<Vm>;
  readonly recordSnapshot: RecordSnapshot;
}

export interface PlacementRequestsOptions extends AdmissionOptions {
  readonly repository: Pick<PlacementRepository, "request" | "change">;
  readonly maximumVmsPerNode: number;
}

type Plan = (vm: Vm, operation: AdmittedOperation) => VmPlacement;

export function createPlacementRequests(options: PlacementRequestsOptions): PlacementRequests {
  const { repository, cache, maximumVmsPerNode } = options;

  async function accept(verb: string, request: AboutVm, content: object, signal: AbortSignal | undefined, plan: Plan) {
    const reference = parseVmReference(request.vm);
    function decide(operation: AdmittedOperation) {
      const vm = findVm(cache.snapshot(), reference, operation.project);
      const placement = plan(vm, operation);
      const records = recordsOf(cache.snapshot(), vm.intent.id);
      return { write: { records, placement, timeMs: operation.timeMs }, answer: { ...vm, placement } };
    }
    return admit(options, request, signal, {
      action: `${verb} VM`,
      content,
      span: vmAdmit,
      attributes: ({ project }) => ({
        "blixard.vm.id": cache.snapshot().findVm(reference, project)?.intent.id ?? "",
        "blixard.vm.operation": verb === "scrub" ? ("update" as const) : ("migrate" as const),
      }),
      write: (operation) =>
        repository.request(verb, { ...operation, vm: reference }, () => decide(operation), { signal }),
    });
  }

  return {
    async migrate(request, signal) {
      const toNodeId = request.node === "" ? undefined : parseNodeId(request.node);
      return accept("migrate", request, { node: toNodeId }, signal, (vm, operation) => {
        const wanted = { ...operation, toNodeId, reason: "requested", maximumVmsPerNode } as const;
        const { placement, migration } = planMigration(cache.snapshot(), vm, wanted);
        return beginMigration(placement, migration);
      });
    },
    cancelMigration: (request, signal) =>
      accept("cancel the migration of", request, {}, signal, (vm, { timeMs }) => planCancellation(vm, timeMs)),
    scrub: ({ repair, ...request }, signal) =>
      accept("scrub", request, { repair }, signal, (vm, { timeMs }) => planScrub(vm, repair, timeMs)),
    recordSnapshot: createSnapshotRecorder(options),
  };
}
