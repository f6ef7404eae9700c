/** Applies an accepted operation to what users want of a VM. Pure. */
import { BlixardError } from "#base/errors.ts";
import { mayStartElsewhere } from "./disk-copy.ts";
import { type DesiredVmState, MAXIMUM_OPERATIONS, type VmIntent, type VmOperation, type VmSettings } from "./vm.ts";

export interface IntentOperation extends VmOperation {
  readonly kind: Exclude<VmOperation["kind"], "create" | "adopt" | "update">;
  /** For stop, restart and delete: without a graceful shutdown. */
  readonly force: boolean;
}

/** The result of an update. */
export interface UpdatedSettings extends VmSettings, Pick<VmIntent, "secretReferences"> {
  readonly pending: VmSettings | undefined;
}

/** The settings with which the VM starts next. */
export function wantedSettings(intent: VmIntent): VmSettings {
  return intent.pending ?? intent;
}

/** Its guest is not fenced. If its node never got the restart, it would run twice. */
export function needsStop({ spec, pending }: Pick<VmIntent, "spec" | "pending">): boolean {
  return pending !== undefined && mayStartElsewhere(pending.spec) && !mayStartElsewhere(spec);
}

/** It counts as a restart, because the node may still have a guest with the earlier settings. */
export function withPendingSettings(intent: VmIntent, before: VmIntent): VmIntent {
  return { ...intent, ...intent.pending, pending: undefined, restartGeneration: before.restartGeneration + 1 };
}

/**
 * The new intent, or `current` itself if nothing changes.
 *
 *   running ⇄ paused     pause, resume
 *   running, paused → stopped → running   suspend, resume
 *   running, paused, stopped → running (start, restart) | stopped (stop) | deleted (delete)
 *   deleted: only delete, again
 *
 * @throws BlixardError VM_STATE_CONFLICT
 */
export function planIntentChange(current: VmIntent, operation: IntentOperation): VmIntent {
  if (operation.kind === "delete" && current.desiredState === "deleted" && (current.force || !operation.force)) {
    return current;
  }
  const { force, ...kept } = operation;
  return {
    ...current,
    desiredState: desiredStateAfter(current, operation),
    generation: current.generation + 1,
    restartGeneration: current.restartGeneration + (operation.kind === "restart" ? 1 : 0),
    force,
    operations: addOperation(current.operations, kept),
  };
}

/**
 * The VM with other settings. Its node gets them with the next operation, so the generation stays the same: a new one
 * would start a VM again whose guest has shut down.
 */
export function changeSettings(current: VmIntent, settings: UpdatedSettings, operation: VmOperation): VmIntent {
  // Many updates in a row must not displace the operation that decided the state.
  const [newest, ...earlier] = current.operations;
  const operations = newest?.kind === "update" ? earlier : current.operations;
  const updateCount = (current.updateCount ?? 0) + 1;
  return { ...current, ...settings, updateCount, operations: addOperation(operations, operation) };
}

/** The oldest operation is the creation, which is always kept. */
function addOperation(operations: readonly VmOperation[], operation: VmOperation): readonly VmOperation[] {
  const all = [operation, ...operations];
  return all.length > MAXIMUM_OPERATIONS ? all.toSpliced(MAXIMUM_OPERATIONS - 1, 1) : all;
}

function desiredStateAfter(current: VmIntent, operation: IntentOperation): DesiredVmState {
  if (current.desiredState === "deleted" && operation.kind !== "delete") {
    throw conflict(current, operation, "it is being deleted");
  }
  switch (operation.kind) {
    case "start":
    case "restart":
      return "running";
    case "stop":
      return "stopped";
    case "delete":
      return "deleted";
    case "resume":
    case "suspend":
      if (current.desiredState === "stopped" && !mayBeSuspended(current)) break;
      return operation.kind === "resume" ? "running" : "stopped";
    case "pause":
      if (current.desiredState === "stopped") break;
      return "paused";
  }
  throw conflict(current, operation, "it should be stopped");
}

const keepsMemory: ReadonlySet<VmOperation["kind"]> = new Set(["stop", "update", "start", "resume"]);

/**
 * It is stopped, but its node may have its memory: stopping a suspended VM again loses nothing, and neither does a start
 * that fails. Only the node knows whether the guest has run since.
 */
export function mayBeSuspended({ desiredState, operations }: VmIntent): boolean {
  return desiredState === "stopped" && operations.find(({ kind }) => !keepsMemory.has(kind))?.kind === "suspend";
}

function conflict(current: VmIntent, operation: IntentOperation, reason: string): BlixardError {
  return new BlixardError("VM_STATE_CONFLICT", `cannot ${operation.kind} VM ${current.name}: ${reason}`);
}
