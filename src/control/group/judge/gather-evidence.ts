/** Takes one round of counts from the nodes, and adds it to the evidence about a version. */
import { create } from "@bufbuild/protobuf";
import { timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { type Evidence, EvidenceSchema, Verdict } from "#gen/api/blixard/v1/group_pb.ts";
import type { Clock } from "#base/clock.ts";
import type { ReadMembers } from "#model/group/request-counts.ts";
import { isSuspect } from "./compare-source.ts";
import { planEvidence, type Versions } from "./plan-evidence.ts";

export interface Comparison extends Versions {
  readonly newVmIds: readonly string[];
  readonly oldVmIds: readonly string[];
}

export interface EvidencePorts {
  readonly readMembers: ReadMembers;
  readonly clock: Pick<Clock, "now">;
}

/** Members export their metrics at the same interval. */
export const JUDGE_INTERVAL_MS = 10_000;
/** More members of one version would add little. */
const MAXIMUM_MEMBERS = 32;

/** Returns `before` if no round is due. The nodes forget what they hand over, so store the result. */
export async function gatherEvidence(
  { readMembers, clock }: EvidencePorts,
  comparison: Comparison,
  before: Evidence | undefined,
): Promise<Evidence> {
  const nowMs = clock.now();
  // Timers are not exact, and the clock of the last leader may have been ahead.
  if (before?.time !== undefined && Math.abs(nowMs - timestampMs(before.time)) < 0.9 * JUDGE_INTERVAL_MS) return before;
  const some = (vmIds: readonly string[]): string[] => vmIds.toSorted().slice(0, MAXIMUM_MEMBERS);
  const [newVmIds, oldVmIds] = [some(comparison.newVmIds), some(comparison.oldVmIds)];
  const { members } = await readMembers({ vmIds: [...newVmIds, ...oldVmIds], newVmIds });
  // The first answer may have counts from the release before.
  const readingsOf = (vmIds: string[]) => (before === undefined ? [] : vmIds.flatMap((id) => members.get(id) ?? []));
  const round = { newMembers: readingsOf(newVmIds), oldMembers: readingsOf(oldVmIds) };
  return {
    ...planEvidence(before ?? create(EvidenceSchema), round, comparison),
    time: timestampFromMs(Math.round(nowMs)),
  };
}

export function isWorse(evidence: Evidence | undefined): boolean {
  return evidence?.verdict === Verdict.MORE_ERRORS || evidence?.verdict === Verdict.SLOWER;
}

/** The version looks worse, and a few more rounds will tell. */
export function isInDoubt(evidence: Evidence | undefined): boolean {
  return evidence?.sources.some(isSuspect) ?? false;
}
