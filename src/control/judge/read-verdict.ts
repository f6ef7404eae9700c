/**
 * Reads the verdicts that the loops of groups and of single VMs have stored. Those loops do all the timing, so a verdict
 * that is pending ends, unless a guest is paused or has no node. A good one turns bad during a crash loop. Pure.
 */
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { type Group, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { releaseReason } from "#kinds/declared/group/group-texts.ts";
import { isInProgress, versionOf } from "#kinds/declared/group/versions.ts";
import type { KindView, ObjectOf } from "#kinds/kind.ts";
import { findCrashLoop } from "#model/vm/crash-loop.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { Verdict } from "./verdict.ts";
import { standingOf } from "#model/network/serving.ts";

/** For this long after its success, a crash loop takes an apply back. */
export const PROBATION_MS = 5 * 60_000;

export function verdictOfGroup(view: KindView, group: ObjectOf<Group>, number: number, nowMs: number): Verdict {
  const version = versionOf(group, number);
  if (version?.release === undefined)
    return { kind: "bad", reason: "replaced", message: `newer versions have replaced version ${number}` };
  const stored = { reason: version.release.reason, message: releaseReason(version) };
  if (isInProgress(version)) return { kind: "pending", ...stored };
  if (version.release.state !== ReleaseState.SUCCEEDED) return { kind: "bad", ...stored };
  const members = view.vmsOwnedBy(group.metadata.id).filter(({ intent }) => intent.owner?.version === number);
  const { stateTime } = version.release;
  return judgeLoops(members, nowMs, stateTime && timestampMs(stateTime)) ?? { kind: "good", ...stored };
}

export function verdictOfVm(vm: Vm, nowMs: number): Verdict {
  const { release, pending } = vm.intent;
  const { phase, problem } = standingOf(vm, []);
  if (release?.state === "waiting" || release?.state === "proving") {
    const awaited = release.mustComplete ? "its program has yet to complete" : "it has yet to prove itself";
    return { kind: "pending", reason: "observing", message: problem || release.reason || awaited };
  }
  const isRejected = release?.state === "failed" || (release?.state === "undone" && pending !== undefined);
  if (isRejected && vm.intent.desiredState === "running")
    return { kind: "bad", reason: release.fault ?? "failed", message: release.reason };
  const lacksNode = vm.intent.desiredState === "running" && (phase === "lost" || phase === "unplaced");
  if (lacksNode) return { kind: "pending", reason: phase === "lost" ? "lost" : "no_room", message: problem };
  return judgeLoops([vm], nowMs, vm.intent.provedTimeMs) ?? { kind: "good", reason: "serving", message: "" };
}

function judgeLoops(vms: readonly Vm[], nowMs: number, provedTimeMs: number | undefined): Verdict | undefined {
  for (const vm of vms) {
    const loop = findCrashLoop(vm, nowMs, provedTimeMs);
    if (loop !== undefined) return { kind: "bad", reason: "crash_loop", message: `${vm.intent.name} has ${loop}` };
  }
  return undefined;
}
