/**
 * Checks the promises of applies for the stack of `stack-operations.ts`: no version starts before its migration has
 * succeeded, a migration runs once, nothing is pruned before the rest works, and every apply ends with one build.
 */
import { ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { JobRunState } from "#gen/api/blixard/v1/job_pb.ts";
import { durationMs } from "@bufbuild/protobuf/wkt";
import { groupKind } from "#kinds/declared/group/group.ts";
import { targetOf, versionOf } from "#kinds/declared/group/versions.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { ruleKind } from "#kinds/declared/network/rule.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { readSecretForVm, secretKind } from "#kinds/declared/secret/secret.ts";
import { applyIdOf } from "#model/applied.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { SimulatedCluster } from "../world/cluster.ts";

const PROJECT = "default";

const buildIn = (text: string | undefined): string => /build=(\d+)/.exec(text ?? "")?.[1] ?? "none";

/** Returns the build of each part, by its name. */
export function buildsOf(view: StoreView): Readonly<Record<string, string>> {
  const [web, worker] = ["web", "worker"].map((name) => targetOf(view.object(groupKind, PROJECT, name) ?? {}));
  const drain = view.object(serviceKind, PROJECT, "web")?.spec.drainTimeout;
  const rules = view.objects(ruleKind, { project: PROJECT }).map(({ metadata }) => metadata.name.slice("rule-".length));
  const valueOfWeb = readSecretForVm(view, PROJECT, "key", web?.secretVersions["key"] ?? 0);
  return {
    web: buildIn(web?.vm?.commandLine),
    worker: buildIn(worker?.vm?.commandLine),
    migrate: buildIn(view.object(jobKind, PROJECT, "migrate")?.assigned?.settings?.vm?.commandLine),
    secret: buildIn(view.object(secretKind, PROJECT, "key")?.spec.value),
    "secret of web": buildIn(Buffer.from(valueOfWeb ?? []).toString()),
    service: drain === undefined ? "none" : String(durationMs(drain) / 1000),
    rules: rules.toArray().join(),
  };
}

export function checkApplies(cluster: SimulatedCluster): void {
  const { history } = cluster;
  const states = new Map<string, ApplyState>();
  /** The stack had this build when the apply with this ID, or the first that it continues, began. */
  const earlierBuilds = new Map<string, string | undefined>();
  const seenMembers = new Set<string>();
  const runs = new Map<string, number>();
  let lastBuild: string | undefined;
  let ruleNames = new Set<string>();

  function checkEnds(view: StoreView): void {
    for (const {
      value: { apply, lineage },
    } of view.applies.values()) {
      const { id, state } = apply;
      if (states.get(id) === state) continue;
      states.set(id, state);
      history.record("state", `apply ${id} is in state ${state}: ${apply.failure?.message ?? apply.progress}`);
      const earlier = earlierBuilds.getOrInsert(lineage[0] ?? id, lastBuild);
      if (state === ApplyState.FAILED) lastBuild = undefined;
      // An apply that has changed nothing, or that has no good build before it, cannot go back to one.
      if (state !== ApplyState.SUCCEEDED && (state !== ApplyState.WENT_BACK || earlier === undefined)) continue;
      const builds = buildsOf(view);
      const expected = state === ApplyState.WENT_BACK ? earlier : builds["web"];
      const isUnchecked = apply.undoes !== "" && (earlier === undefined || expected === "none");
      if (!isUnchecked && Object.values(builds).some((build) => build !== expected))
        history.violate(`apply ${id} should have left build ${expected}, but has left ${JSON.stringify(builds)}`, id);
      lastBuild = isUnchecked ? undefined : expected;
    }
  }

  function checkOrder(view: StoreView): void {
    const all = view.object(jobKind, PROJECT, "migrate")?.assigned?.runs ?? [];
    for (const { number, requested } of all) {
      const id = applyIdOf(requested?.operationId) ?? `run ${number}`;
      if (runs.getOrInsert(id, number) !== number) history.violate(`apply ${id} has run its migration twice`, id);
    }
    for (const { intent } of view.vms()) {
      if (intent.owner?.kind !== groupKind.name || seenMembers.has(intent.id)) continue;
      seenMembers.add(intent.id);
      const group = view.objectById(groupKind, intent.owner.id);
      const version = group && versionOf(group, intent.owner.version);
      const id = applyIdOf(version?.created?.operationId) ?? "";
      const record = view.applies.get(id)?.value;
      if (record === undefined || version?.cause === "undo" || version?.number === group?.assigned?.goodVersion)
        continue;
      const hasMigrated = all.some(
        ({ state, requested }) =>
          state === JobRunState.SUCCEEDED && record.lineage.includes(applyIdOf(requested?.operationId) ?? ""),
      );
      if (!hasMigrated) history.violate(`${intent.name} has started before the migration of apply ${id}`, id);
    }
  }

  function checkPruning(view: StoreView): void {
    const now = new Set(view.objects(ruleKind).map(({ metadata }) => metadata.name));
    const [gone] = ruleNames.difference(now);
    ruleNames = now;
    const mayDelete = [...states.values()].some(
      (state) => state === ApplyState.PRUNING || state === ApplyState.GOING_BACK,
    );
    if (gone !== undefined && !mayDelete) history.violate(`${gone} was pruned before the rest had succeeded`);
  }

  cluster.observers.add({
    onStoreChanged() {
      const view = cluster.view();
      checkPruning(view);
      checkEnds(view);
      checkOrder(view);
    },
  });
}
