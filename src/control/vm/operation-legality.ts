/** Decides whether an operation is possible in the VM's current state, and what to do otherwise. Pure. */
import { BlixardError } from "#base/errors.ts";
import { isBeingDeleted, isSuspended } from "#model/vm/vm-intent.ts";
import { areVolumesSettled } from "#disks/rules/vm-volumes.ts";
import type { Vm, VmIntent, VmOperationKind, VmState } from "#model/vm/vm.ts";
import { cannotBeSuspended, hasSecrets } from "#model/secret/vm-secrets.ts";
import { isChangingPrograms } from "#model/program-restart.ts";
import { refuseIfInner } from "#model/vm/inner-vm.ts";

/** Sets the desired state. */
export type ChangeKind = Exclude<VmOperationKind, "create" | "adopt" | "update">;

/**
 * start, stop, restart and delete set the desired state and are always possible. pause, suspend and resume need a guest
 * in the right state.
 *
 * @throws BlixardError VM_STATE_CONFLICT with the state and a hint
 */
export function checkOperation(kind: ChangeKind, vm: Vm, fromDisk = false): void {
  if (kind === "delete") return;
  const { state } = vm.status;
  refuseWhileRestored(kind, vm.intent);
  if (isBeingDeleted(vm.intent)) throw stateConflict(kind, vm);
  if (kind === "pause" || kind === "suspend") refuseIfInner(kind, vm.intent);
  if (kind === "pause" && !(state === "running" || vm.intent.desiredState === "paused")) throw stateConflict(kind, vm);
  if (kind === "suspend" && hasSecrets(vm.intent.spec)) throw cannotBeSuspended(vm.intent.name);
  const needsMemory = kind === "suspend" || kind === "resume";
  if (needsMemory && vm.intent.desiredState === "stopped" && !isSuspended(vm)) throw stateConflict(kind, vm);
  const mayBeSaved = state === "running" || state === "paused" || isSuspended(vm);
  if (kind === "suspend" && !mayBeSaved) throw stateConflict(kind, vm);
  if (kind === "suspend" && !isSuspended(vm)) requireSettledDisks(kind, vm);
  const isHalted = !fromDisk && (state === "paused" || vm.intent.desiredState === "paused");
  if (kind === "resume" && !isHalted && !isSuspended(vm)) throw stateConflict(kind, vm);
}

/** Its disks are incomplete, or it tests a backup and must stay sealed. @throws BlixardError VM_STATE_CONFLICT */
export function refuseWhileRestored(verb: string, { name, restoreJobId }: VmIntent): void {
  if (restoreJobId === undefined) return;
  throw new BlixardError("VM_STATE_CONFLICT", `cannot ${verb} VM ${name}: it is being restored from a backup`, {
    field: "vm",
    hint: `\`blixard backup job wait ${restoreJobId}\` shows the progress.`,
  });
}

/** Refuses what the VM's owner would undo at once. @throws BlixardError VM_STATE_CONFLICT */
export function refuseIfOwned(kind: ChangeKind | "update", { name, owner }: VmIntent): void {
  if (owner?.kind === "job" && (kind === "start" || kind === "restart" || kind === "suspend")) {
    throw new BlixardError("VM_STATE_CONFLICT", `cannot ${kind} VM ${name}: the run of a job starts only once`, {
      field: "vm",
      hint: `Use \`blixard job cancel ${owner.name}\` and \`blixard job run ${owner.name}\`.`,
    });
  }
  const stopsMember = owner?.kind === "group" && (kind === "stop" || kind === "suspend");
  if (owner === undefined || (kind !== "update" && !stopsMember)) return;
  throw new BlixardError("VM_STATE_CONFLICT", `cannot ${kind} VM ${name}: it belongs to ${owner.kind} ${owner.name}`, {
    field: "vm",
    hint: stopsMember
      ? `To run fewer members, use \`blixard group scale ${owner.name} COUNT\`. To give this one a fresh start, use \`blixard vm restart ${name}\`.`
      : `Change its settings with \`blixard ${owner.kind} update ${owner.name}\`.`,
  });
}

/** A saved or moved guest must find the disks that it had. @throws BlixardError VM_STATE_CONFLICT */
export function requireSettledDisks(verb: string, vm: Vm): void {
  if (isChangingPrograms(vm)) {
    throw new BlixardError("VM_STATE_CONFLICT", `cannot ${verb} VM ${vm.intent.name}: its programs are restarting`, {
      field: "vm",
      hint: "Try again when that is done. `blixard vm get` says what they wait for.",
    });
  }
  if (areVolumesSettled(vm)) return;
  throw new BlixardError("VM_STATE_CONFLICT", `cannot ${verb} VM ${vm.intent.name}: its volumes are changing`, {
    field: "vm",
    hint: "Try again when that is done. `blixard vm get` and `blixard volume list` say what they wait for.",
  });
}

export function stateConflict(kind: ChangeKind | "update", vm: Vm, cause?: unknown): BlixardError {
  const { name } = vm.intent;
  const deleting = isBeingDeleted(vm.intent);
  const state = deleting ? "being deleted" : vm.status.state;
  return new BlixardError("VM_STATE_CONFLICT", `cannot ${kind} VM ${name}: it is ${state}`, {
    field: "vm",
    hint: deleting
      ? `Wait until it is gone, then create a new VM: \`blixard vm watch ${name}\` shows when.`
      : hintFor(kind, name, vm.status.state),
    cause,
  });
}

function hintFor(kind: ChangeKind | "update", name: string, state: VmState): string {
  if (kind === "resume") {
    return state === "running"
      ? "It runs already, there is nothing to resume."
      : `Only a paused or suspended VM can be resumed; to make it run: blixard vm start ${name}`;
  }
  const rule = `Only a running VM can be ${kind === "suspend" ? "suspended" : "paused"}`;
  if (state === "stopped" || state === "failed") return `${rule}; start it first: blixard vm start ${name}`;
  if (state === "pending") return `${rule}; see why it waits: blixard vm get ${name}`;
  if (state === "stopping") return `${rule}; wait until it has stopped, then start it: blixard vm start ${name}`;
  return `${rule}; wait until it runs: blixard vm watch ${name}`;
}
