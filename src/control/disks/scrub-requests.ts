/** Accepts users' requests to compare both copies of a VM's disks, or to make them equal again. The nodes do the rest. */
import { vmAdmit } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import { parseVmReference } from "#model/names.ts";
import { changeDiskCopy, completeDiskCopy, REPAIR_REQUESTED } from "#model/vm/disk-copy.ts";
import { hasDifferences } from "#model/vm/older-disks.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm } from "#model/vm/vm.ts";
import { findVm } from "#store/cache/find.ts";
import type { DiskCopyRepository } from "#store/repositories/disk-copy-repository.ts";
import { type AdmissionOptions, admit } from "../admission.ts";
import type { Request } from "../request.ts";

export interface ScrubRequest extends Request {
  /** Name or ID. */
  readonly vm: string;
  readonly repair: boolean;
}

/** @throws BlixardError INVALID_ARGUMENT, VM_NOT_FOUND, VM_STATE_CONFLICT, OPERATION_ID_REUSED, STORE_* */
export type RequestScrub = (request: ScrubRequest, signal?: AbortSignal) => Promise<Vm>;

export interface ScrubRequestsOptions extends AdmissionOptions {
  readonly repository: Pick<DiskCopyRepository, "request">;
}

export function createScrubRequests(options: ScrubRequestsOptions): RequestScrub {
  const { repository, cache } = options;
  return async (request, signal) => {
    const [reference, repair] = [parseVmReference(request.vm), request.repair];
    const done = await admit(options, request, signal, {
      action: "scrub VM",
      content: { repair },
      span: vmAdmit,
      attributes: ({ project }) => ({
        "blixard.vm.id": cache.snapshot().findVm(reference, project)?.intent.id ?? "",
        "blixard.vm.operation": "update" as const,
      }),
      write(operation) {
        const plan = () => {
          const view = cache.snapshot();
          const vm = findVm(view, reference, operation.project);
          const next = planScrub(vm, repair, operation.timeMs);
          const [placement, sender] = [view.placements.get(next.vmId), view.assignment(next.nodeId ?? "", next.vmId)];
          if (placement === undefined || sender === undefined) throw notRunning(vm);
          return { placement, sender, next, answer: { ...vm, placement: next } };
        };
        return repository.request({ ...operation, vm: reference }, plan, { signal });
      },
    });
    return done.vm;
  };
}

/** A repair ends the copy. Its disks are kept, and the next copy begins as a clone of them. */
function planScrub(vm: Vm, repair: boolean, timeMs: number): VmPlacement {
  const { intent, placement, status } = vm;
  const { name } = intent;
  const copy = completeDiskCopy(placement);
  if (placement === undefined || copy === undefined) {
    const hint =
      intent.spec.diskCopies > 1
        ? `\`blixard vm get ${name}\` shows why. A new copy is compared while it is made.`
        : "Only a VM with two copies of its disks can be scrubbed.";
    throw conflict(`VM ${name} has no complete copy of its disks`, hint);
  }
  if (status.state !== "running") throw notRunning(vm);
  if (!repair) return { ...placement, diskCopy: { ...copy, scrubRequestTimeMs: timeMs } };
  if (!hasDifferences(copy)) {
    throw conflict(`no differences are known for VM ${name}`, `Look for some: \`blixard vm scrub ${name} --wait\`.`);
  }
  return changeDiskCopy(placement, { kind: "ended", epoch: placement.epoch, reason: REPAIR_REQUESTED }, timeMs);
}

function notRunning({ intent: { name }, status: { state } }: Vm): BlixardError {
  return conflict(`cannot scrub VM ${name}: it is ${state}`, `It must run. See its state: \`blixard vm get ${name}\`.`);
}

function conflict(message: string, hint: string): BlixardError {
  return new BlixardError("VM_STATE_CONFLICT", message, { field: "vm", hint });
}
