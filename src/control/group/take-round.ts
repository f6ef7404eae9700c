/** Decides when the members of a release are compared, and which ones. `../judge/` has the comparison. */
import { ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import type { Clock } from "#base/clock.ts";
import { surgeOf } from "#kinds/declared/group/group-spec.ts";
import { assignedOf, isInProgress } from "#kinds/declared/group/versions.ts";
import { type EvidencePorts, gatherEvidence, recallRequests } from "../judge/gather-evidence.ts";
import { isCounted, isServing } from "../judge/members.ts";
import { beginEvidence, JUDGE_INTERVAL_MS } from "../judge/plan-evidence.ts";
import type { GroupWatch } from "./group-watch.ts";
import { baseOf, type Round } from "./plan-group.ts";
import { isJudged } from "./plan-release.ts";

/** Undefined: no round is due. */
export async function takeRound(
  ports: EvidencePorts & { readonly clock: Clock },
  watch: GroupWatch,
): Promise<Round | undefined> {
  const { group, members } = watch;
  const { count, versions } = assignedOf(group);
  const [version] = versions;
  if (version?.release === undefined || !isInProgress(version) || !isJudged(group.spec, version)) return undefined;
  const { number, release } = version;
  const base = baseOf(group, members)?.number;
  const membersOf = (wanted?: number) => members.filter((member) => member.version === wanted && isCounted(member));
  const [predecessor] = membersOf(base);
  const stopsFirst = count === 1 && surgeOf(group.spec, version) === 0;
  if (stopsFirst && predecessor && release.state === ReleaseState.PREPARING && release.evidence === undefined) {
    const { id, createTimeMs } = predecessor.vm.intent;
    const oldMembers = await recallRequests(ports, id, { startTimeMs: createTimeMs });
    return { version: number, evidence: beginEvidence({ newMembers: [], oldMembers }), elapsedMs: 0 };
  }

  const elapsedMs = ports.clock.monotonicMs() - watch.judgedAtMs;
  if (elapsedMs < JUDGE_INTERVAL_MS || !membersOf(number).some(isServing)) return undefined;
  watch.judgedAtMs = ports.clock.monotonicMs();
  const idsOf = (wanted?: number) => membersOf(wanted).map(({ vm }) => vm.intent.id);
  const sides = {
    newName: `version ${number}`,
    oldName: base === undefined ? undefined : `version ${base}`,
    newVmIds: idsOf(number),
    // Members that get no requests would look good in an outage of what both versions need.
    oldVmIds: predecessor && (membersOf(base).some(isServing) ? idsOf(base) : []),
  };
  const evidence = await gatherEvidence(ports, sides, release.evidence);
  // Most first versions get no requests, and that is not worth a write.
  if (base === undefined && evidence.sources.length === 0) return undefined;
  return { version: number, evidence, elapsedMs: Math.min(elapsedMs, 2 * JUDGE_INTERVAL_MS) };
}
