/** Takes counts from the nodes, and adds them to the evidence about a version. */
import { create } from "@bufbuild/protobuf";
import { timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { type Evidence, EvidenceSchema } from "#gen/api/blixard/v1/group_pb.ts";
import type { Clock } from "#base/clock.ts";
import type { MemberReading, ReadMembers } from "#model/group/request-counts.ts";
import type { Versions } from "./describe-evidence.ts";
import { JUDGE_INTERVAL_MS, planEvidence } from "./plan-evidence.ts";

export interface Sides extends Versions {
  readonly newVmIds: readonly string[];
  /** Undefined: the old version has no members, so its earlier requests stand in. */
  readonly oldVmIds: readonly string[] | undefined;
  readonly startedVmIds?: readonly string[];
}

export interface EvidencePorts {
  readonly readMembers: ReadMembers;
  readonly clock: Pick<Clock, "now">;
}

/** More members of one version would add little. */
export const MAXIMUM_MEMBERS = 32;

/** Returns `before` if no round is due. The nodes hand over each count only once, so keep the result. */
export async function gatherEvidence(
  { readMembers, clock }: EvidencePorts,
  sides: Sides,
  before: Evidence | undefined,
): Promise<Evidence> {
  const nowMs = clock.now();
  // Timers are not exact, and the clock of the last leader may have been ahead.
  if (before?.time !== undefined && Math.abs(nowMs - timestampMs(before.time)) < 0.9 * JUDGE_INTERVAL_MS) return before;
  const some = (vmIds: readonly string[]): string[] => vmIds.toSorted().slice(0, MAXIMUM_MEMBERS);
  const [newVmIds, oldVmIds] = [some(sides.newVmIds), sides.oldVmIds && some(sides.oldVmIds)];
  const { startedVmIds = [] } = sides;
  const { members } = await readMembers({ vmIds: [...newVmIds, ...(oldVmIds ?? [])], newVmIds, startedVmIds });
  const readingsOf = (vmIds: string[]) => vmIds.flatMap((id) => members.get(id) ?? []);
  // The first answer about old members may have counts from the release before.
  const round = { newMembers: readingsOf(newVmIds), oldMembers: oldVmIds && readingsOf(before ? oldVmIds : []) };
  return {
    ...planEvidence(before ?? create(EvidenceSchema), round, sides),
    time: timestampFromMs(Math.round(nowMs)),
  };
}

/** Returns what the nodes remember of a VM's requests between two times. */
export async function recallRequests(
  { readMembers, clock }: EvidencePorts,
  vmId: string,
  { startTimeMs, endTimeMs }: { readonly startTimeMs: number; readonly endTimeMs?: number },
): Promise<readonly MemberReading[]> {
  const ageOf = (timeMs = Infinity): number => Math.max(0, clock.now() - timeMs);
  const period = { startAgeMs: ageOf(startTimeMs), endAgeMs: ageOf(endTimeMs) };
  return [...(await readMembers({ vmIds: [vmId], period })).members.values()];
}
