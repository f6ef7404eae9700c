/** Finds the guest in which a command runs, or whose files are meant. Pure. */
import { BlixardError } from "#base/errors.ts";
import { describeServices, findService } from "#control/stacks/service-of.ts";
import { workloadOf } from "#control/stacks/stack-objects.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { Vm } from "#model/vm/vm.ts";
import { findVm } from "#store/cache/find.ts";
import type { StoreView } from "#store/cache/store-view.ts";

/**
 * The program is empty unless the name is that of a service that is a further program of its VM.
 * @param name that of a VM, or else of a service of a Compose project
 * @throws BlixardError VM_NOT_FOUND, VM_STATE_CONFLICT, STACK_CONFLICT
 */
export function findGuest(
  view: StoreView,
  project: string,
  name: string,
): { readonly vm: Vm; readonly program: string } {
  const found = view.findVm(name, project) === undefined ? findService(view, project, name) : undefined;
  if (found === undefined) return { vm: findVm(view, name, project), program: "" };
  const { stack, service } = found;
  const workload = workloadOf(view, project, service);
  const members =
    workload === undefined ? [] : view.vmsOwnedBy(workload.id).filter(({ intent }) => !isBeingDeleted(intent));
  // A signal must reach the member in which its command runs, so the choice is not random.
  const ordered = members.toSorted((left, right) => left.intent.createTimeMs - right.intent.createTimeMs);
  const vm = workload?.vm ?? ordered.find(({ status }) => status.state === "running") ?? ordered[0];
  if (vm !== undefined) return { vm, program: service.program };
  const subject = describeServices({ stack: stack.name, services: [service.name] });
  throw new BlixardError("VM_STATE_CONFLICT", `${subject} has no VM now`, { hint: "Start the service first." });
}
