/**
 * Asks the nodes for the load of the groups that scale themselves, and stores their new counts.
 *
 * The wait before a group shrinks is only in memory, because storing it would cost a write for each group in each pass.
 * A new leader waits again.
 */
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { Group } from "#gen/api/blixard/v1/group_pb.ts";
import { groupScaled } from "#gen/telemetry/events.ts";
import { groupDemand } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { scalesItself, withCount } from "#kinds/declared/group/group-spec.ts";
import { assignedOf, isInProgress } from "#kinds/declared/group/versions.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import type { MemberReadings, ReadMembers } from "#model/group/request-counts.ts";
import { groupAttributes } from "#model/telemetry/vm-attributes.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { nothingDone, outcomeOf, planEach, type ReconcilePass, type Reconciler } from "../../loop/reconciler.ts";
import { type OwnerWrites, unlessOutdated } from "../../owner/owner-writes.ts";
import { lacksRequestCounts, planScale, type ScalePlan } from "./plan-scale.ts";

export interface ScaleReconcilerOptions {
  readonly readMembers: ReadMembers;
  readonly ownerWrites: OwnerWrites;
  readonly clock: Clock;
  readonly telemetry: Pick<Telemetry, "logger" | "metrics">;
}

/** The leader remembers this of a group. Without it, it only waits longer. */
interface Look extends ScalePlan {
  readonly group: ObjectOf<Group>;
  readonly lacksCounts: boolean;
  /** The monotonic time at which each run of a member was first seen. */
  readonly runs: ReadonlyMap<string, number>;
}

const NAME = "scale";
const INTERVAL_MS = 10_000;
const NO_READINGS: MemberReadings = { members: new Map(), isComplete: false };

export function createScaleReconciler(options: ScaleReconcilerOptions): Reconciler {
  const { readMembers, ownerWrites, clock, telemetry } = options;
  let looks = new Map<string, Look>();
  let dueMs = 0;
  let observed: Disposable | undefined;

  /** Each node gets one call for all these groups. */
  async function lookAt(pass: ReconcilePass, groups: readonly ObjectOf<Group>[], isOnlyCpu: boolean): Promise<Look[]> {
    const all = await planEach(pass, groups, (group) => {
      const vms = pass.view().vmsOwnedBy(group.metadata.id);
      return { group, vms: vms.filter(({ status }) => status.state === "running") };
    });
    const vmIds = all.flatMap(({ vms }) => vms.map(({ intent }) => intent.id));
    const readings = vmIds.length === 0 ? NO_READINGS : await readMembers({ vmIds, isOnlyCpu });
    return planEach(pass, all, ({ group, vms }) => plan(group, vms, readings));
  }

  function plan(group: ObjectOf<Group>, vms: readonly Vm[], readings: MemberReadings): Look {
    const monotonicMs = clock.monotonicMs();
    const earlier = looks.get(group.metadata.id);
    const runs = new Map<string, number>();
    const members = vms.map(({ intent, status }) => {
      const run = `${intent.id} ${status.startTimeMs}`;
      const runningMs = monotonicMs - runs.getOrInsert(run, earlier?.runs.get(run) ?? monotonicMs);
      const { vcpus, cpuLimit = vcpus } = intent.spec;
      return { vcpus: Math.min(vcpus, cpuLimit), runningMs, reading: readings.members.get(intent.id) };
    });
    const { count, versions, lacksRequestCounts: lacked } = assignedOf(group);
    const state = { spec: group.spec, count, isReleasing: isInProgress(versions[0]), calm: earlier?.calm };
    const input = { ...state, members, isComplete: readings.isComplete, monotonicMs };
    return { group, runs, lacksCounts: lacksRequestCounts(input) ?? lacked, ...planScale(input) };
  }

  async function write({ term, view }: ReconcilePass): Promise<number> {
    const due = [...looks.values()].filter(
      ({ group, change, lacksCounts }) => change !== undefined || lacksCounts !== assignedOf(group).lacksRequestCounts,
    );
    if (due.length === 0) return 0;
    const writerOf = await ownerWrites.begin(term, NAME);
    let scaled = 0;
    for (const { group: planned, change, lacksCounts } of due) {
      const group = view().objectById(groupKind, planned.metadata.id);
      // A user's change makes the plan outdated. The progress of a release does not.
      if (group === undefined || basisOf(group) !== basisOf(planned)) continue;
      const before = { ...assignedOf(group), lacksRequestCounts: lacksCounts };
      const { count = before.count, message = "" } = change ?? {};
      const writing = writerOf(groupKind, group).assign(
        withCount(before, count, timestampFromMs(Math.round(clock.now())), message),
      );
      if ((await unlessOutdated(writing.then(() => true))) === undefined || change === undefined) continue;
      const step = `${count > before.count ? "grows" : "shrinks"} from ${before.count} to ${count}`;
      telemetry.logger.event(
        groupScaled,
        `group ${group.metadata.name} ${step}: ${message}`,
        groupAttributes(group.metadata),
      );
      scaled++;
    }
    return scaled;
  }

  function observe(): Disposable {
    return telemetry.metrics.observeGroup({
      name: "group_demand",
      metrics: [groupDemand],
      intervalMs: INTERVAL_MS,
      timeoutMs: INTERVAL_MS,
      async collect(observer) {
        for (const { group, needed } of looks.values())
          if (needed !== undefined) observer.observe(groupDemand, needed, groupAttributes(group.metadata));
      },
    });
  }

  return {
    name: NAME,
    async reconcile(pass) {
      if (clock.monotonicMs() < dueMs) return nothingDone;
      dueMs = clock.monotonicMs() + INTERVAL_MS;
      const groups = [...pass.view().objects(groupKind)].filter(
        ({ spec }) => scalesItself(spec) && spec.stopped !== true,
      );
      if (groups.length > 0) observed ??= observe();
      const parts = Map.groupBy(groups, ({ spec }) => spec.requestTarget === 0);
      const all = await Promise.all(Array.from(parts, ([isOnlyCpu, some]) => lookAt(pass, some, isOnlyCpu)));
      looks = new Map(all.flat().map((look) => [look.group.metadata.id, look]));
      return outcomeOf(undefined, { scaled: await write(pass) });
    },
    lookAgainAfterMs: () => Math.max(1, dueMs - clock.monotonicMs()),
    termEnded() {
      looks.clear();
      observed?.[Symbol.dispose]();
      observed = undefined;
    },
  };
}

function basisOf(group: ObjectOf<Group>): string {
  const { count, versions } = assignedOf(group);
  return `${group.metadata.generation} ${count} ${versions[0]?.number}`;
}
