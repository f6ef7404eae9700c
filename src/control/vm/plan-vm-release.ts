/**
 * Decides about the release of a single VM, which begins when an apply creates or starts it, or a user starts it with other
 * settings. `vm-trial.ts` has the verdict. Pure.
 *
 *   waiting ─► the apply that has stopped it starts it ─► proving
 *   proving ─► good ─► no release: the earlier settings are free
 *           └► bad ──► undone: it restarts with the earlier settings, and the new ones are pending
 *                   └► failed: it did not serve before either, so it keeps the new ones
 *   failed ──► it serves for `PROVING_MS` after all ─► no release
 *           └► a user starts it again ─► proving
 *
 * The earlier settings are part of the VM's record, so the same transactions keep their image, secrets, ports and quota.
 */
import { hasSameContent } from "#base/same-content.ts";
import { healthOf } from "#model/network/service-members.ts";
import { newestOperation } from "#model/vm/vm-assignments.ts";
import { vmFieldEntries } from "#model/vm/vm-fields.ts";
import { needsStop, planIntentChange, settingsOf, wantedSettings, withRoomOf } from "#model/vm/vm-intent.ts";
import { fixedAddressOf } from "#model/vm/vm-network.ts";
import { differingSettings, findRootChange } from "#model/vm/vm-update.ts";
import type { Vm, VmIntent, VmRelease, VmSettings, VmStatus } from "#model/vm/vm.ts";
import type { ChangeKind } from "./operation-legality.ts";
import { failuresOf } from "#model/vm/crash-loop.ts";
import { provesCheck } from "#model/vm/ready-patience.ts";
import type { Reason } from "../judge/verdict.ts";
import { applyIdOf } from "#model/applied.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import { ownMountsOf } from "#model/vm/vm-programs.ts";
import { isCleanExit } from "#model/vm/vm-exit.ts";
import { programChangeOf } from "#model/vm/program-changes.ts";
import {
  bootGenerationOf,
  failureOfProgramRestart,
  programControlOf,
  startOfPrograms,
  stoppedProgramsOf,
} from "#model/program-restart.ts";
import { withProgramChange } from "./plan-program-restart.ts";

/** Returns the release that the VM has after a user's operation. */
export function releaseAfter(kind: ChangeKind, vm: Vm, next: VmIntent): VmRelease | undefined {
  const { intent } = vm;
  const { release } = intent;
  const isProving = release?.state === "proving";
  if (release?.state === "waiting") return releaseAfterWait(release, vm, next);
  // The user has taken over, and the leader must not start the VM again.
  if (next.desiredState !== "running") return isProving ? undefined : release;
  const oldFailureTimeMs = failuresOf(vm)[0]?.timeMs;
  const takesPending =
    intent.pending !== undefined && next.pending === undefined && next.restartGeneration > intent.restartGeneration;
  const { timeMs, operationId } = newestOperation(next);
  // Settings that have not proved themselves are never the ones to return to.
  if (isProving)
    return kind === "restart" || takesPending ? { ...release, reason: "", oldFailureTimeMs, timeMs } : release;
  const hasChangedWhileStopped = intent.desiredState === "stopped" && intent.operations[0]?.kind === "update";
  const isNew = takesPending || (hasChangedWhileStopped && intent.suspension === undefined);
  const mustProve = release?.state === "failed" || applyIdOf(operationId) !== undefined;
  const isRepeated = mustProve && (kind === "restart" || intent.desiredState === "stopped");
  if (!(isNew || isRepeated) || intent.owner !== undefined) return release;
  const begun = beginRelease(vm, timeMs, isNew);
  return applyIdOf(operationId) !== undefined && isExpectedToComplete(vm, next)
    ? { ...begun, mustComplete: true }
    : begun;
}

/** A check, or a restart after every end, shows that the new program is meant to keep running. */
function isExpectedToComplete({ status: { completion, lastExit } }: Vm, { spec }: VmIntent): boolean {
  const hasCompleted = completion !== undefined && lastExit !== undefined && isCleanExit(lastExit);
  return hasCompleted && spec.restartPolicy !== "always" && spec.readyPort === 0 && spec.readyCommand === "";
}

/** An apply stops the VM on its way to other settings. When it starts again, nothing shows that it has served. */
export function releaseBeforeWait(vm: Vm, next: VmIntent): VmRelease {
  const { release } = vm.intent;
  const hasBegun = release?.state === "proving" || release?.state === "waiting";
  const begun = hasBegun ? release : beginRelease(vm, newestOperation(next).timeMs, true);
  return withRoomOf({ ...begun, state: "waiting" }, next);
}

function releaseAfterWait(release: VmRelease, vm: Vm, next: VmIntent): VmRelease | undefined {
  if (next.desiredState !== "running") return undefined;
  const { earlier } = release;
  // A database that does not find its volume at the usual path would serve without its data.
  const findsData = earlier?.spec.volumes.every((volume) => next.spec.volumes.includes(volume)) === true;
  const mayReturn = findsData && differingSettings(returnedSettings(next, earlier), next).length > 0;
  const times = { timeMs: newestOperation(next).timeMs, oldFailureTimeMs: failuresOf(vm)[0]?.timeMs };
  return { ...release, ...times, state: "proving", earlier: mayReturn ? earlier : undefined };
}

function beginRelease(vm: Vm, timeMs: number, isNew: boolean): VmRelease {
  const { intent } = vm;
  const { isReady, passingServiceIds, failingServiceIds } = healthOf(vm);
  const serves = isReady && (failingServiceIds.length === 0 || passingServiceIds.length > 0);
  const isReturning = intent.release?.state === "undone" && intent.desiredState === "running";
  const begun = {
    state: "proving",
    timeMs,
    reason: "",
    oldFailureTimeMs: failuresOf(vm)[0]?.timeMs,
    ignoredServiceIds: serves ? failingServiceIds : [],
  } as const;
  if (!isNew || (!serves && !isReturning && !needsStop(vm)) || lacksVolumeOfProgram(intent)) return begun;
  const earlierAddress = fixedAddressOf(intent.spec.network) === undefined ? undefined : intent.networkAddress;
  const predecessor = { startTimeMs: startOfPrograms(vm.status) ?? timeMs, endTimeMs: timeMs };
  return {
    ...begun,
    earlier: settingsOf(intent),
    earlierAddress,
    ...(intent.spec.programs.length > 0 && { earlierPrograms: programControlOf(intent) }),
    predecessor,
    ...(provesCheck(vm) && { mustPassCheck: true }),
  };
}

/** Volumes change at once, and programs at the next start. The earlier program would then serve without its data. */
function lacksVolumeOfProgram({ spec }: VmSettings): boolean {
  const mountable = [...spec.disks, ...spec.volumes.map(splitVolume)];
  const isMissing = (text: string): boolean => ownMountsOf({ volumes: [text] }, mountable).length === 0;
  return spec.programs.some(({ volumes }) => volumes.some(isMissing));
}

export function withFailedRelease(intent: VmIntent, failure: Reason, timeMs: number): VmIntent {
  const { ignoredServiceIds = [], oldFailureTimeMs } = intent.release ?? {};
  return { ...intent, release: { ...endedRelease("failed", failure, timeMs), ignoredServiceIds, oldFailureTimeMs } };
}

export interface UndoneGuest {
  readonly status: VmStatus;
  readonly needsBoot: (settings: VmSettings) => boolean;
}

/**
 * The restart continues the trace of the request that has begun the release.
 * A release with a boot always goes back with one.
 */
export function withUndoneRelease(
  intent: VmIntent,
  earlier: VmSettings,
  failure: Reason,
  timeMs: number,
  guest: UndoneGuest | undefined,
): VmIntent {
  const { operationId, trace } = newestOperation(intent);
  const restart = { kind: "restart", operationId, trace, timeMs, caller: "leader", force: false } as const;
  const returned = following(intent, returnedSettings(intent, earlier), timeMs);
  const next = planIntentChange(intent, restart);
  const staysUp = bootGenerationOf(intent) < intent.restartGeneration && guest?.needsBoot(returned) === false;
  const restarted = staysUp ? withEarlierPrograms(intent, guest.status, next, returned) : { ...next, ...returned };
  const wanted = following(restarted, settingsOf(wantedSettings(intent)), timeMs);
  return {
    ...restarted,
    pending: hasSameContent(wanted, settingsOf(restarted)) ? undefined : wanted,
    release: endedRelease("undone", failure, timeMs),
  };
}

/** A guest that has refused the release still has its old processes, and keeps them under their old revisions. */
function withEarlierPrograms(intent: VmIntent, status: VmStatus, next: VmIntent, returned: VmSettings): VmIntent {
  const change = programChangeOf(intent, returned, stoppedProgramsOf(intent));
  const { programControl, ...restarted } = withProgramChange(intent, next, returned, change);
  const earlier = intent.release?.earlierPrograms;
  const isUntouched =
    earlier?.restartGeneration === status.observedRestartGeneration &&
    failureOfProgramRestart({ intent, status }) !== undefined;
  return {
    ...restarted,
    programControl: programControl && { ...programControl, ...(isUntouched && { revisions: earlier.revisions }) },
  };
}

function endedRelease(state: VmRelease["state"], { reason, message }: Reason, timeMs: number): VmRelease {
  return { state, fault: reason, reason: message, timeMs, ignoredServiceIds: [] };
}

/** What changes without a start is no part of a release, so it stays. So does all that protects the VM's data. */
function returnedSettings(now: VmSettings, earlier: VmSettings): VmSettings {
  const { onNodeLoss, acceptDiskLoss, diskSizeBytes } = now.spec;
  const live = vmFieldEntries
    .filter(([, { change }]) => change === "at-once")
    .map(([name]) => [name, now.spec[name]] as const);
  const disks = now.spec.disks.map((disk) => ({
    ...(earlier.spec.disks.find(({ name }) => name === disk.name) ?? disk),
    sizeBytes: disk.sizeBytes,
  }));
  // Its guest is not fenced: see `needsStop`.
  const staysOnNode = onNodeLoss === "hold";
  // A disk cannot shrink.
  const keepsRoot = findRootChange(now, earlier) === undefined;
  return {
    ...settingsOf(earlier),
    ...(keepsRoot && { imageDiskBytes: now.imageDiskBytes }),
    spec: {
      ...earlier.spec,
      ...Object.fromEntries(live),
      disks,
      ...(staysOnNode && { onNodeLoss, acceptDiskLoss }),
      ...(keepsRoot && { diskSizeBytes }),
    },
  };
}

/** A node changes the root disk only for a later time. */
function following(before: VmSettings, next: VmSettings, timeMs: number): VmSettings {
  const { rootResetTimeMs, rootImage } = before;
  if (findRootChange(before, next) === undefined) return { ...next, rootResetTimeMs, rootImage };
  return { ...next, rootResetTimeMs: Math.max(Math.ceil(timeMs), (rootResetTimeMs ?? 0) + 1) };
}
