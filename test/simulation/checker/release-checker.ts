/**
 * Checks the promises of groups at every change of the store: a version has one canary, a bad one gets no further, and a
 * group never stops a member that it needs, unless its version has failed and the good one needs its room.
 */
import { type Group, type GroupVersion, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { canaryMsOf } from "#kinds/declared/group/group-spec.ts";
import { assignedOf, isInProgress } from "#kinds/declared/group/versions.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { SimulatedCluster } from "../world/cluster.ts";
import { programOf } from "../world/programs.ts";

/** A member can fail between the leader's decision and its write. A paused leader takes this long. */
const LAG_MS = 20_000;
/** In this time, a bad program shows its fault, even if its node is silent for a while. */
const SUFFICIENT_CANARY_MS = 60_000;
const ENDS = new Set<ReleaseState | undefined>([ReleaseState.FAILED, ReleaseState.CANCELLED]);

/** @param areGuestsSpared no fault makes a good program fail, so its release must not fail either */
export function checkReleases(cluster: SimulatedCluster, { areGuestsSpared = false } = {}): void {
  const { history, scheduler } = cluster;
  const earlier = new Map<string, { readonly group: ObjectOf<Group>; readonly serving: readonly Vm[] }>();
  const servedUntilMs = new Map<string, Map<string, number>>();
  const crampedUntilMs = new Map<string, number>();

  function checkStops(group: ObjectOf<Group>, members: readonly Vm[]): void {
    const { id, name } = group.metadata;
    const { group: before = group, serving = [] } = earlier.get(id) ?? {};
    const lately = servedUntilMs.getOrInsert(id, new Map());
    for (const { intent } of [...serving, ...members.filter(serves)]) lately.set(intent.id, scheduler.nowMs);
    const stopped = members.filter(
      ({ intent }) => isBeingDeleted(intent) && intent.operations[0]?.caller === `group ${name}`,
    );
    for (const { intent } of stopped) lately.delete(intent.id);
    const hadServed = ({ intent, status }: Vm): boolean =>
      serving.some((vm) => vm.intent.id === intent.id) && cluster.clock.now() - status.stateTimeMs > LAG_MS;
    const left = [...lately.values()].filter((timeMs) => scheduler.nowMs - timeMs <= LAG_MS).length;
    const isRejected = ({ intent }: Vm): boolean =>
      assignedOf(group).versions.some(
        (each) => each.number === intent.owner?.version && !isInProgress(each) && !hasPassedCanary(each),
      );
    if (assignedOf(group).problem !== "" || members.some(lacksRoom)) crampedUntilMs.set(id, scheduler.nowMs);
    const isInTheWay = ({ intent }: Vm): boolean =>
      scheduler.nowMs - (crampedUntilMs.get(id) ?? -Infinity) <= LAG_MS &&
      assignedOf(group).versions.some(
        ({ number, release }) => number === intent.owner?.version && ENDS.has(release?.state),
      );
    const needed = stopped.find((vm) => hadServed(vm) && !(left > 0 && (isRejected(vm) || isInTheWay(vm))));
    if (needed !== undefined && left < Math.min(minimumOf(before), minimumOf(group)))
      history.violate(`group ${name} has stopped ${needed.intent.name}, although only ${left} others serve`, id);
  }

  function checkVersion(group: ObjectOf<Group>, version: GroupVersion, members: readonly Vm[]): void {
    const { id, name } = group.metadata;
    const { number, release, vm } = version;
    const violate = (what: string): void => history.violate(`version ${number} of group ${name} ${what}`, id);
    const own = members.filter(({ intent }) => intent.owner?.version === number && !isBeingDeleted(intent));
    if (!hasPassedCanary(version) && own.length > 1) violate(`has ${own.length} canaries`);
    const before = earlier.get(id)?.group.assigned?.versions.find((each) => each.number === number);
    if (before?.release?.message === release?.message) return;
    history.record("state", `group ${id} (${name}), version ${number}: ${release?.reason}: ${release?.message}`);
    const program = programOf(vm?.commandLine);
    if (areGuestsSpared && program === "good" && release?.state === ReleaseState.FAILED && release.reason !== "no_room")
      violate(`is good, but has failed: ${release.message}`);
    const wasJudged =
      release?.promoted === undefined && canaryMsOf(group.spec) >= SUFFICIENT_CANARY_MS && own.length > 0;
    const hasJustPassed =
      before?.release?.state === ReleaseState.CANARY && isInProgress(version) && hasPassedCanary(version);
    // Failed requests show only beside old members that answer better.
    const isBad = program !== undefined && program !== "good" && program !== "fails-requests";
    if (isBad && wasJudged && hasJustPassed && assignedOf(group).count > 0)
      violate("is bad, but has passed as a canary");
  }

  cluster.observers.add({
    onStoreChanged() {
      const view = cluster.view();
      for (const group of view.objects(groupKind)) {
        const members = view.vmsOwnedBy(group.metadata.id);
        if (!cluster.wasRecovered) checkStops(group, members);
        for (const version of assignedOf(group).versions) checkVersion(group, version, members);
        earlier.set(group.metadata.id, { group, serving: members.filter(serves) });
      }
    },
  });
}

/** It does not use the leader's rule, which is what is being checked. */
export function serves({ intent, placement, status }: Vm): boolean {
  const isUp = status.state === "running" || status.state === "migrating" || status.reason === "guest_sent";
  const staysUp =
    intent.desiredState === "running" &&
    placement?.isLeaving === false &&
    status.observedRestartGeneration >= intent.restartGeneration;
  return isUp && staysUp && (status.checks ?? []).every(({ isPassing }) => isPassing);
}

function lacksRoom({ placement, status }: Vm): boolean {
  return placement?.nodeId === undefined || status.state === "lost";
}

function minimumOf(group: ObjectOf<Group>): number {
  const { count, versions } = assignedOf(group);
  const { surge, overlap } = group.spec;
  return surge === 0 || overlap === false || versions.some(({ vm }) => (vm?.volumes.length ?? 0) > 0)
    ? count - 1
    : count;
}

function hasPassedCanary({ release }: GroupVersion): boolean {
  return (release?.phases ?? []).some(
    ({ state }) => state === ReleaseState.ROLLING || state === ReleaseState.SUCCEEDED,
  );
}
