/** Applies an accepted operation to what users want of a VM. Pure. */
import { BlixardError } from "#base/errors.ts";
import { type TrashExpiry, isPurged, TRASH_MS } from "#disks/rules/disk-set.ts";
import { mayStartElsewhere } from "#disks/rules/disk-copy.ts";
import { hasLastingData } from "#disks/rules/vm-disk-sets.ts";
import {
  type DesiredVmState,
  MAXIMUM_OPERATIONS,
  SUSPENDED,
  type Vm,
  type VmIntent,
  type VmOperation,
  type VmRelease,
  type VmSettings,
} from "./vm.ts";
import { type LastWriter, writerOf } from "../applied.ts";
import { effectiveSpecOf, isOwn } from "#disks/rules/vm-volumes.ts";

export interface IntentOperation extends VmOperation {
  readonly kind: Exclude<VmOperation["kind"], "create" | "adopt" | "update">;
  /** A stop, restart or deletion skips the graceful shutdown. */
  readonly force: boolean;
  /** A deletion skips the trash. */
  readonly purge?: boolean | undefined;
  /** It tells requests apart that differ only in the programs that they name. */
  readonly scope?: string | undefined;
}

export function isBeingDeleted({ desiredState }: VmIntent): boolean {
  return desiredState === "deleted";
}

/** It is deleted, and has only its own disks. Until then, it keeps its copy, and can still fail over. */
export function isEnding({ intent, placement }: Pick<Vm, "intent" | "placement">): boolean {
  return isBeingDeleted(intent) && (placement?.volumes ?? []).every(isOwn);
}

export interface UpdatedSettings extends VmSettings, Pick<VmIntent, "appliedFrom" | "valueSources"> {
  readonly pending: VmSettings | undefined;
  /** See `LastWriter.restoredApplyIds`. */
  readonly restoredApplyIds?: readonly string[] | undefined;
}

export function lastWriterOfVm({ lastWriter, operations }: VmIntent): LastWriter {
  return lastWriter ?? writerOf(operations.at(-1));
}

/** The settings with which the VM starts next, as its user has given them. */
export function wantedSettings(intent: VmIntent): VmSettings {
  return intent.pending ?? intent;
}

/** Returns all settings with which the VM runs or may start. What they use or claim stays the VM's. */
export function heldSettings<T extends Pick<VmIntent, "pending" | "release">>(vm: T): readonly (T | VmSettings)[] {
  return [vm, vm.pending, vm.release?.earlier].filter((settings) => settings !== undefined);
}

/** Returns the settings alone. Absent ones are undefined, so that they replace those of another VM in a spread. */
export function settingsOf(from: VmSettings): Required<VmSettings> {
  const { spec, imageDigest, isImageShared, imageDiskBytes, isNodeLossDefault, rootResetTimeMs, secretVersions } = from;
  const image = { imageDigest, isImageShared, imageDiskBytes, hasImageVolumes: from.hasImageVolumes };
  return { spec, ...image, isNodeLossDefault, rootResetTimeMs, rootImage: from.rootImage, secretVersions };
}

/** Its guest is not fenced. If its node never got the restart, it would run twice. */
export function needsStop({ intent, placement }: Pick<Vm, "intent" | "placement">): boolean {
  if (intent.pending === undefined) return false;
  const next = effectiveSpecOf({ intent: { ...intent, ...intent.pending }, placement });
  return mayStartElsewhere(next) && !mayStartElsewhere(effectiveSpecOf({ intent, placement }));
}

/** It counts as a restart, because the node may still have a guest with the earlier settings. */
export function withPendingSettings(intent: VmIntent, before: VmIntent): VmIntent {
  const { pending = intent } = intent;
  return {
    ...intent,
    ...pending,
    ...(intent.hasImageVolumes && { hasImageVolumes: pending.hasImageVolumes }),
    ...(intent.rootImage && { rootImage: pending.rootImage }),
    pending: undefined,
    restartGeneration: before.restartGeneration + 1,
  };
}

/**
 * The new intent, or `current` itself if nothing changes.
 *
 *   running ⇄ paused     pause, resume
 *   running, paused → stopped → running   suspend, resume
 *   running, paused, stopped → running (start, restart) | stopped (stop) | deleted (delete)
 *   deleted: only delete, again
 *
 * @throws BlixardError VM_STATE_CONFLICT, DELETION_PROTECTED
 */
export function planIntentChange(current: VmIntent, operation: IntentOperation): VmIntent {
  const { force, purge = false, scope: _scope, ...kept } = operation;
  const asksForMore = (force && !current.force) || (purge && !isPurged(current));
  if (operation.kind === "delete" && isBeingDeleted(current) && !asksForMore) return current;
  const suspension = suspensionAfter(current, operation);
  return {
    ...current,
    desiredState: desiredStateAfter(current, operation),
    generation: current.generation + 1,
    restartGeneration: current.restartGeneration + (operation.kind === "restart" ? 1 : 0),
    force,
    ...(suspension !== current.suspension && { suspension }),
    operations: addOperation(current.operations, kept),
    ...(operation.kind === "delete" && planDeletion(current, purge, operation.timeMs)),
  };
}

function planDeletion(current: VmIntent, purge: boolean, timeMs: number): Partial<VmIntent> {
  // Until its restore has succeeded, it has nothing to protect.
  if (current.restoreJobId === undefined) requireUnprotected(current);
  if (purge) return { expiry: { state: "purged" } };
  const kept: TrashExpiry = { state: "kept", timeMs: timeMs + TRASH_MS };
  return { expiry: current.expiry ?? (hasLastingData(current.spec) ? kept : { state: "nothing_to_keep" }) };
}

/** @throws BlixardError DELETION_PROTECTED */
export function requireUnprotected({ name, spec }: VmIntent): void {
  if (spec.protect !== true) return;
  throw new BlixardError("DELETION_PROTECTED", `VM ${name} is protected, so it cannot be deleted`, {
    field: "vm",
    hint: `To allow it: \`blixard vm update ${name} --unprotect\`.`,
  });
}

/**
 * The VM with other settings. Its node gets them with the next operation, so the generation stays the same: a new one
 * would start a VM again whose guest has shut down.
 */
export function changeSettings(
  current: VmIntent,
  { restoredApplyIds, ...settings }: UpdatedSettings,
  operation: VmOperation,
): VmIntent {
  // Many updates in a row must not displace the operation that decided the state.
  const [newest, ...earlier] = current.operations;
  const operations = newest?.kind === "update" ? earlier : current.operations;
  const updateCount = (current.updateCount ?? 0) + 1;
  // The user has given up the settings that failed.
  const forgetsRelease = current.release?.state === "undone" && settings.pending === undefined;
  return {
    ...current,
    ...settings,
    ...(current.hasImageVolumes && { hasImageVolumes: settings.hasImageVolumes }),
    ...(current.rootImage && { rootImage: settings.rootImage }),
    ...(forgetsRelease && { release: undefined }),
    ...(canExpire(settings) && !canExpire(current) && { lifetimeSetTimeMs: Math.round(operation.timeMs) }),
    ...(current.release?.state === "waiting" && { release: withRoomOf(current.release, settings) }),
    updateCount,
    lastWriter: writerOf(operation, restoredApplyIds),
    operations: addOperation(operations, operation),
  };
}

export function canExpire({ spec }: VmSettings): boolean {
  return spec.lifetimeMs !== 0 && spec.protect !== true;
}

/** An apply stops a VM to give its ports, its address or its room to others. So its earlier settings cannot hold these. */
export function withRoomOf(release: VmRelease, { spec }: VmSettings): VmRelease {
  const { network, readyPort, vcpus, memoryBytes } = spec;
  const { earlier } = release;
  return {
    ...release,
    earlier: earlier && { ...earlier, spec: { ...earlier.spec, network, readyPort, vcpus, memoryBytes } },
    earlierAddress: undefined,
  };
}

/** The oldest operation is the creation, which is always kept. */
function addOperation(operations: readonly VmOperation[], operation: VmOperation): readonly VmOperation[] {
  const all = [operation, ...operations];
  return all.length > MAXIMUM_OPERATIONS ? all.toSpliced(MAXIMUM_OPERATIONS - 1, 1) : all;
}

function desiredStateAfter(current: VmIntent, operation: IntentOperation): DesiredVmState {
  if (isBeingDeleted(current) && operation.kind !== "delete") {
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
      if (current.desiredState === "stopped" && current.suspension === undefined) break;
      return operation.kind === "resume" ? "running" : "stopped";
    case "pause":
      if (current.desiredState === "stopped") break;
      return "paused";
  }
  throw conflict(current, operation, "it should be stopped");
}

/** Stopping a suspended VM again does not lose its memory, and neither does a start that fails. */
function suspensionAfter({ suspension }: VmIntent, { kind }: IntentOperation): VmIntent["suspension"] {
  if (kind === "suspend") return "requested";
  const keepsMemory = kind === "stop" || kind === "start" || kind === "resume";
  return keepsMemory && suspension !== undefined ? "earlier" : undefined;
}

function conflict(current: VmIntent, operation: IntentOperation, reason: string): BlixardError {
  return new BlixardError("VM_STATE_CONFLICT", `cannot ${operation.kind} VM ${current.name}: ${reason}`);
}

/** A VM also counts as suspended while the node still saves its memory. */
export function isSuspended({ intent, status }: Vm): boolean {
  if (intent.desiredState !== "stopped") return false;
  return intent.suspension === "requested" || (intent.suspension === "earlier" && status.reason === SUSPENDED);
}

/** The node itself has reported that no guest runs or is suspended, and none is about to start. */
export function isStopped(vm: Vm): boolean {
  const { intent, status } = vm;
  const staysStopped = intent.desiredState === "stopped" && status.observedGeneration >= intent.generation;
  return status.state === "stopped" && staysStopped && !isSuspended(vm);
}

/** The VM has settings that have not served yet. */
export function isUnproved({ release }: Pick<VmIntent, "release">): boolean {
  return release?.state === "proving" || release?.state === "failed";
}
