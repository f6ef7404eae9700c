/** Decides whether it is normal that a VM does not serve. Pure. */
import { isWithinLast } from "#base/clock.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { isInProgress, versionOf } from "#kinds/declared/group/versions.ts";
import { healthOf } from "#model/network/service-members.ts";
import { isPlannedExit, type VmExit } from "#model/vm/vm-exit.ts";
import type { Vm } from "#model/vm/vm.ts";
import { grace, type Survey } from "./finding.ts";
import { stoppedProgramsOf } from "#model/program-restart.ts";

export type Absence =
  /** Its user has halted it, or it starts again after it has done its work. */
  | "intended"
  /** It is on its way: it boots for the first time, or for a release, a restart or a drain. */
  | "planned"
  /** Something has failed, or the way has taken too long. */
  | "unplanned";

/** @param objectId of the group or the service that the VM does not serve */
export function judgeAbsence(survey: Survey, objectId: string, vm: Vm): Absence {
  const { intent, placement, status } = vm;
  // An apply stops a VM on the way to its new settings.
  if (intent.desiredState !== "running") return intent.release?.state === "waiting" ? "planned" : "intended";
  if (status.state === "lost" || (isUnplaced(vm) && !isBeingReleased(survey, vm))) return "unplanned";
  // It finishes its requests or shuts down, for which it has its own time limits.
  if (!healthOf(vm).staysUp && status.startTimeMs !== undefined) return "planned";
  if (healthOf(vm).isHeld) return "planned";
  if (stoppedProgramsOf(intent).length > 0 && status.state === "running") return "intended";
  const hasEnded = (status.state === "stopped" || status.state === "failed") && status.lastExit?.requested !== true;
  const staysDown = status.state === "paused" || (hasEnded && status.nextRestartTimeMs === undefined);
  if ((staysDown && status.observedGeneration >= intent.generation) || hasServed(survey, objectId, vm))
    return "unplanned";

  const requestTimeMs = intent.operations.find(({ kind }) => kind !== "update")?.timeMs ?? intent.createTimeMs;
  const orderTimeMs = Math.max(requestTimeMs, placement?.history[0]?.timeMs ?? 0);
  const exit = (status.lastExit?.timeMs ?? 0) > orderTimeMs ? status.lastExit : undefined;
  // Programs may fail until their database is back. The problem of the cluster says enough, unless that becomes a loop.
  if (survey.isRecovering && exit?.routine !== true) return "planned";
  if (!isWithinLast(grace.inProgressMs, exit?.timeMs ?? orderTimeMs, survey.nowMs)) return "unplanned";
  if (exit?.routine === true) return "intended";
  return exit === undefined || isExpected(exit) ? "planned" : "unplanned";
}

export function isUnplaced({ status, placement }: Vm): boolean {
  return status.state === "pending" && (placement?.refusals.length ?? 0) > 0;
}

/** An old member may first have to make room for it. A release that finds none fails by itself. */
function isBeingReleased({ view }: Survey, { intent: { owner } }: Vm): boolean {
  const group = view.objectById(groupKind, owner?.id ?? "");
  return group !== undefined && isInProgress(versionOf(group, owner?.version ?? 0));
}

function isExpected(exit: VmExit): boolean {
  return exit.requested === true || exit.cause === "reboot" || isPlannedExit(exit);
}

/** The checks of a new guest fail until its program listens. Those of a guest that has served must not. */
function hasServed({ view }: Survey, objectId: string, { intent, status }: Vm): boolean {
  const { startTimeMs, migrationPauseMs, state } = status;
  if (startTimeMs === undefined || state !== "running") return false;
  const events = view.servingHistories.get(objectId)?.value.events ?? [];
  return (
    migrationPauseMs !== undefined ||
    events.some(({ kind, vmName, timeMs }) => kind === "serving" && vmName === intent.name && timeMs >= startTimeMs)
  );
}
