/**
 * Keeps the members of groups, and runs their releases.
 *
 *   changed or due groups ─► ask the nodes for counts ─► plan ─► any work? ─► catch up ─► plan again ─► store ─► VMs
 *
 * Progress is stored before the VMs follow it, and each request holds only while the group is as the plan saw it.
 */
import { create } from "@bufbuild/protobuf";
import { type Group, type GroupAssigned, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { type Change, ChangeSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { groupAdjust } from "#gen/telemetry/spans.ts";
import { type Clock, isWithinLast } from "#base/clock.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { followNetwork } from "#kinds/declared/group/group-address.ts";
import { assignedOf, followSecrets, isInProgress } from "#kinds/declared/group/versions.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { runForRelease } from "../job/release-run.ts";
import { nameOf, type ObjectOf } from "#kinds/kind.ts";
import { secretKind } from "#kinds/declared/secret/secret.ts";
import { groupAttributes } from "#model/telemetry/vm-attributes.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Telemetry, Tracing } from "#telemetry/port.ts";
import { timeFromMessage, timeToMessage, traceContextFromMessage } from "#wire/common-codec.ts";
import { nothingDone, outcomeOf, planEach, type ReconcilePass, type Reconciler } from "../loop/reconciler.ts";
import { type OwnerWrites, unlessOutdated, type WriterOf } from "../owner/owner-writes.ts";
import { requestsOf, sendRequests } from "./change-members.ts";
import { hasNews, markReported, observeGroups, reportRelease } from "./group-signals.ts";
import {
  type GroupWatch,
  LOOK_INTERVALS_MS,
  lookIntervalMsOf,
  needsLook,
  recordRefusal,
  watchGroup,
} from "./group-watch.ts";
import type { EvidencePorts } from "../judge/gather-evidence.ts";
import { planGroup, type Round } from "./plan-group.ts";
import { takeRound } from "./take-round.ts";
import { isOfRunningApply } from "../apply/run/authorship.ts";

export interface GroupReconcilerOptions extends EvidencePorts {
  readonly ownerWrites: OwnerWrites;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly newId: () => string;
}

const CONCURRENT_GROUPS = 32;
/** After going back for this long, a group is healing, and that does not belong to the release's trace. */
const TRACED_RETURN_MS = 120_000;
/** The leader follows a request, such as one for a new count, at once. What it does later has another cause. */
const TRACED_REQUEST_MS = 10_000;

export function createGroupReconciler(options: GroupReconcilerOptions): Reconciler {
  const { ownerWrites, clock, telemetry } = options;
  const watches = new Map<string, GroupWatch>();
  /** The view cannot name the owner of a VM that is gone. */
  const groupIdsByVm = new Map<string, string>();
  /** The timer's pass looks at all groups, so it comes sooner while there are some. */
  const unsettledIds = new Set<string>();
  let metrics: Disposable | undefined;

  function look(view: StoreView, id: string): GroupWatch | undefined {
    const group = view.objectById(groupKind, id);
    const watch = group && watchGroup(watches.get(id), view, group, clock.monotonicMs());
    for (const { vm } of watches.get(id)?.members ?? []) groupIdsByVm.delete(vm.intent.id);
    for (const { vm } of watch?.members ?? []) groupIdsByVm.set(vm.intent.id, id);
    if (watch === undefined) watches.delete(id);
    else watches.set(id, watch);
    if (watch !== undefined && lookIntervalMsOf(watch) < LOOK_INTERVALS_MS.settled) unsettledIds.add(id);
    else unsettledIds.delete(id);
    return watch;
  }

  function isDue(view: StoreView, id: string): boolean {
    const [watch, group] = [watches.get(id), view.objectById(groupKind, id)];
    if (watch === undefined || group === undefined) return true;
    return needsLook(watch, view, group, clock.monotonicMs()) || planFollowing(view, group, clock) !== undefined;
  }

  function scopeOf({ view, vmIds, objectIds }: ReconcilePass): ReadonlySet<string> {
    if (vmIds === undefined || objectIds === undefined)
      return new Set([
        ...watches.keys(),
        ...view()
          .objects(groupKind)
          .map(({ metadata }) => metadata.id),
      ]);
    const ownerIds = [...vmIds].flatMap((id) => groupIdsByVm.get(id) ?? view().intents.get(id)?.value.owner?.id ?? []);
    const secrets = [...objectIds].flatMap((id) => view().objectById(secretKind, id) ?? []);
    const users = secrets.flatMap((secret) => [...view().usersOf(nameOf(secretKind, secret)).values()]);
    return new Set([
      ...objectIds,
      ...ownerIds,
      ...users.flatMap(({ kind, id }) => (kind === groupKind.name ? id : [])),
    ]);
  }

  return {
    name: "group",
    kinds: [groupKind.name, secretKind.name],
    async reconcile(pass) {
      const { view, term } = pass;
      metrics ??= observeGroups(telemetry.metrics, () => watches.values());
      const due = await planEach(pass, scopeOf(pass), (id) => (isDue(view(), id) ? (look(view(), id) ?? []) : []));
      const rounds = new Map<GroupWatch, Round | undefined>();
      await forEachGroup(pass, due, async (watch) => void rounds.set(watch, await takeRound(options, watch)));
      const busy = await planEach(pass, due, (watch) =>
        planWork(view(), watch, rounds.get(watch), clock).isEmpty ? [] : watch,
      );
      if (busy.length === 0) return nothingDone;
      const writerOf = await ownerWrites.begin(term, groupKind.name);
      await forEachGroup(pass, busy, async (earlier) => {
        const watch = look(view(), earlier.group.metadata.id);
        if (watch !== undefined) await unlessOutdated(work(options, pass, writerOf, watch, rounds.get(earlier)));
      });
      return outcomeOf(view().revision, { changed: busy.length });
    },
    lookAgainAfterMs: () => (unsettledIds.size > 0 ? LOOK_INTERVALS_MS.releasing : undefined),
    termEnded() {
      watches.clear();
      groupIdsByVm.clear();
      unsettledIds.clear();
      metrics?.[Symbol.dispose]();
      metrics = undefined;
    },
  };
}

/** An error about one group does not hold up the others. */
function forEachGroup(pass: ReconcilePass, watches: readonly GroupWatch[], act: (watch: GroupWatch) => Promise<void>) {
  return forEachConcurrently(watches, CONCURRENT_GROUPS, (watch) => act(watch).catch(pass.deferError));
}

function planWork(view: StoreView, watch: GroupWatch, round: Round | undefined, clock: Clock) {
  const { group, refusals } = watch;
  const time = timeToMessage(clock.now());
  const run = watch.obstacle === undefined ? planRun(view, group, time) : undefined;
  const plan = planGroup({ ...watch, round, time, job: run });
  const wanted = requestsOf(group, plan, watch.members);
  const problem = [...refusals].find(([each]) => wanted.has(each))?.[1].message ?? "";
  const assigned = problem === plan.assigned.problem ? plan.assigned : { ...plan.assigned, problem };
  const requests = [...wanted].filter(([each]) => (refusals.get(each)?.retryAtMs ?? 0) <= clock.monotonicMs());
  const settled = [...refusals.keys()].filter((each) => !wanted.has(each));
  // A version needs its trace before anything happens for it.
  const first =
    planFollowing(view, group, clock) ?? (assignedOf(group).versions.some(hasNews) ? group.assigned : undefined);
  const isEmpty =
    assigned === group.assigned && requests.length + settled.length === 0 && (first ?? run?.assigned) === undefined;
  return { first, run, assigned, requests, settled, isEmpty };
}

async function work(
  { clock, telemetry, newId }: GroupReconcilerOptions,
  { view, term: { signal } }: ReconcilePass,
  writerOf: WriterOf,
  watch: GroupWatch,
  round: Round | undefined,
): Promise<void> {
  const { group, refusals } = watch;
  const { first, run, assigned, requests, settled } = planWork(view(), watch, round, clock);
  const writer = writerOf(groupKind, group);

  async function store(next: GroupAssigned): Promise<void> {
    const versions = next.versions.map((version) => markReported(telemetry.tracing, version));
    await writer.assign({ ...next, versions });
    for (const [index, version] of versions.entries())
      reportRelease(telemetry, group, version, next.versions[index]?.release);
  }

  if (first !== undefined) return store(first);
  if (run?.assigned !== undefined) await writerOf(jobKind, run.job).assign(run.assigned);
  if (assigned !== group.assigned) await store(assigned);
  for (const each of settled) refusals.delete(each);
  for (const [each, some] of requests) {
    const send = () => sendRequests(some, { vms: writer.vms, newId, signal });
    const refusal = await inTrace(telemetry.tracing, watch, clock.now(), send);
    if (refusal === undefined) refusals.delete(each);
    else recordRefusal(watch, each, refusal, clock.monotonicMs());
  }
}

/** Follows the group's network and its secrets. A release joins the trace of the request that has changed the secret. */
function planFollowing(view: StoreView, group: ObjectOf<Group>, clock: Clock): GroupAssigned | undefined {
  const change = create(ChangeSchema, { time: timeToMessage(clock.now()) });
  return followNetwork(group, view) ?? followSecrets(group, view, change, (cause) => isOfRunningApply(view, cause));
}

/** Undefined: the newest version needs no job now. */
function planRun(view: StoreView, group: ObjectOf<Group>, time: Change["time"]) {
  const { project, id: groupId, name } = group.metadata;
  const [version] = assignedOf(group).versions;
  if (version?.release?.state !== ReleaseState.PREPARING || version.before === "") return undefined;
  const job = view.object(jobKind, project, version.before);
  if (job === undefined)
    return { state: "failed", message: `job ${version.before} is gone`, assigned: undefined } as const;
  const operationId = version.created?.operationId ?? "";
  const change = create(ChangeSchema, { time, operationId, caller: `group ${name}`, trace: version.release.trace });
  return { job, ...runForRelease(job, { groupId, group: name, version: version.number }, change) };
}

/** Runs `send` in the trace of what has caused it. A group that heals or scales itself begins a new one. */
function inTrace<T>(tracing: Tracing, { group, members, stateMs }: GroupWatch, nowMs: number, send: () => Promise<T>) {
  const { versions, goodVersion } = assignedOf(group);
  const [newest] = versions;
  const isHealing = members.some(({ phase }) => phase === "lost");
  const isRollback = !isHealing && stateMs < TRACED_RETURN_MS && newest?.number !== goodVersion;
  if (isInProgress(newest) || isRollback) return tracing.run(traceContextFromMessage(newest?.release?.trace), send);
  const { time, trace } = group.metadata.updated ?? {};
  const request = isWithinLast(TRACED_REQUEST_MS, timeFromMessage(time), nowMs)
    ? traceContextFromMessage(trace)
    : undefined;
  return tracing.span(groupAdjust, { parent: request ?? null, attributes: groupAttributes(group.metadata) }, send);
}
