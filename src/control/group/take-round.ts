/** Decides when the members of a release are compared, and which ones. `judge/` has the comparison. */
import type { Clock } from "#base/clock.ts";
import { assignedOf, isInProgress } from "#kinds/declared/group/versions.ts";
import type { GroupWatch } from "./group-watch.ts";
import { type EvidencePorts, gatherEvidence, JUDGE_INTERVAL_MS } from "./judge/gather-evidence.ts";
import { isCounted, isServing } from "./members.ts";
import { baseOf, type Round } from "./plan-group.ts";
import { isJudged } from "./plan-release.ts";

/** Undefined: no round is due. */
export async function takeRound(
  ports: EvidencePorts & { readonly clock: Clock },
  watch: GroupWatch,
): Promise<Round | undefined> {
  const { group, members } = watch;
  const [version] = assignedOf(group).versions;
  if (version === undefined || !isInProgress(version) || !isJudged(group.spec, version)) return undefined;
  const elapsedMs = ports.clock.monotonicMs() - watch.judgedAtMs;
  const membersOf = (number: number) => members.filter((member) => member.version === number && isCounted(member));
  if (elapsedMs < JUDGE_INTERVAL_MS || !membersOf(version.number).some(isServing)) return undefined;
  watch.judgedAtMs = ports.clock.monotonicMs();
  const round = {
    version: version.number,
    evidence: version.release?.evidence,
    elapsedMs: Math.min(elapsedMs, 2 * JUDGE_INTERVAL_MS),
  };
  const oldVersion = baseOf(group, members)?.number;
  if (oldVersion === undefined) return round;
  const idsOf = (number: number) => membersOf(number).map(({ vm }) => vm.intent.id);
  const comparison = {
    newVersion: version.number,
    oldVersion,
    newVmIds: idsOf(version.number),
    // Members that get no requests would look good in an outage of what both versions need.
    oldVmIds: membersOf(oldVersion).some(isServing) ? idsOf(oldVersion) : [],
  };
  return { ...round, evidence: await gatherEvidence(ports, comparison, round.evidence) };
}
