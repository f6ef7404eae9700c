/**
 * Accepts applies and undos on any server: plan ─► store ─► wait until the leader has made the first changes.
 */
import { createHash, hash } from "node:crypto";
import { create, toBinary } from "@bufbuild/protobuf";
import {
  type Apply,
  ApplyFailureSchema,
  type ApplyHeader,
  ApplyHeaderSchema,
  ApplySchema,
  ApplyState,
  type PlannedChange,
  type UndoApplyRequest,
} from "#gen/api/blixard/v1/apply_pb.ts";
import {
  type ApplyItemRecord,
  ApplyItemRecordSchema,
  ApplyRecordSchema,
} from "#gen/store/blixard/store/v1/apply_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { createTurns } from "#base/turns.ts";
import { hasEnded, isRunning } from "#kinds/apply-state.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import { describePrincipal, hasRole, type Principal } from "#model/access/principal.ts";
import { allServersHave, forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import { listFirst, parseOperationId } from "#model/names.ts";
import { nameInStackId } from "#model/stack.ts";
import { noUsage } from "#model/quota.ts";
import { lookUpImage } from "#store/cache/find.ts";
import { type CachedStore, catchUp, readBack } from "#store/cache/read-back.ts";
import { settle } from "#store/kv/compare-and-swap.ts";
import type { Transaction } from "#store/kv/key-value-store.ts";
import { applyGuardKey, applyKey } from "#store/kv/keys.ts";
import type { StoredApply } from "#store/records/apply-record.ts";
import { createApplyParts, partsOfItems, putApply, withApply } from "#store/repositories/apply-repository.ts";
import type { QuotaGate } from "#store/writes/quota-gate.ts";
import { combine, unchanged } from "#store/writes/transaction-parts.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { changeOf } from "../../objects/object-admission.ts";
import { checkStackRequest } from "../../stacks/check-request.ts";
import { type ApplyInput, type Plan, planApply, problemOf } from "../plan-apply.ts";
import { planWithdrawal, withStagedVersions } from "../plan-images.ts";
import { reserveAddresses } from "../reserve-addresses.ts";
import { type Caller, isImport, type Step, type Writers } from "../steps.ts";
import { byObject, planRollback, headerOfRollback } from "./earlier.ts";
import { type Judge, plannedVersionsOf } from "./judge-objects.ts";
import { firstIdOf, authorshipOf, turnedBack } from "./authorship.ts";
import {
  chooseUndone,
  findPredecessors,
  findTwin,
  notUndoable,
  planTakeover,
  requireRoom,
  rewrite,
} from "./plan-admission.ts";
import { stackOfRecord } from "./plan-history.ts";
import { observePorts } from "./check-ports.ts";
import type { ApplyPorts } from "./journal.ts";
import { findClosedPorts, findWantedPorts } from "./plan-ports.ts";
import { planNext } from "./plan-next.ts";
import { findLost, isProvided, planRecord } from "./plan-record.ts";
import { withNotes } from "./plan-report.ts";
import { covers, listStandingFailures } from "./standing-failures.ts";
import { requireStackFeature, storeStacks } from "./store-stacks.ts";
import { findPreparations, writeSteps } from "./write-steps.ts";

export interface ApplyRequestOptions extends CachedStore {
  readonly withinQuota: QuotaGate;
  readonly telemetry: Pick<Telemetry, "tracing">;
  readonly newId: () => string;
  readonly judge: Judge;
}

export interface Accepted {
  /** A request that only changes a stored apply has none. */
  readonly plan: Plan | undefined;
  /** Undefined: nothing was stored. */
  readonly record: StoredApply | undefined;
  /** The apply has made these changes. */
  readonly changes: readonly PlannedChange[];
}

export type ApplyRequests = ReturnType<typeof createApplyRequests>;

export const MAXIMUM_PROJECTS = 100;
const ID_LENGTH = 10;
const NAMED_OBJECTS = 10;
/** The caller then learns that the apply is stored, although no leader has begun it. */
const LEADER_PATIENCE_MS = 60_000;

export function createApplyRequests(options: ApplyRequestOptions) {
  const { store, cache, clock, newId, judge } = options;
  const view = () => cache.snapshot();
  const parts = createApplyParts(store);

  /** @throws BlixardError INVALID_ARGUMENT for the header, REQUEST_TOO_LARGE */
  async function diff(input: ApplyInput, signal: AbortSignal): Promise<Plan> {
    checkStackRequest(input.header, input.services ?? []);
    const plan = await planApply(view(), input, clock.now(), createTurns(clock, signal));
    if (plan.projects.length <= MAXIMUM_PROJECTS) return plan;
    const hint = `Apply at most ${MAXIMUM_PROJECTS} at once.`;
    throw new BlixardError("REQUEST_TOO_LARGE", `${plan.projects.length} projects are too many`, { hint });
  }

  function hasWork(plan: Plan, record: StoredApply): boolean {
    const judged = {
      view: view(),
      authorship: authorshipOf(record),
      nowMs: clock.now(),
      versions: plannedVersionsOf(plan),
    };
    const facts = { ...judged, judge: judge(judged), plan, steps: plan.steps, restartsVms: record.header.restart };
    return (
      plan.steps.length + plan.prunedVmIds.length > 0 ||
      planNext({ ...facts, isRollback: false, stalledMs: 0 }).kind !== "converged"
    );
  }

  /** A file that has not changed must not succeed while one of its ports is closed. */
  async function hasClosedPort(
    plan: Plan,
    record: StoredApply,
    ports: Pick<ApplyPorts, "readListeners">,
    signal: AbortSignal,
  ) {
    const observed = await observePorts(ports, findWantedPorts(view(), plan.targets, authorshipOf(record)), signal);
    return findClosedPorts(observed)[0]?.state.kind === "closed";
  }

  async function answer(plan: Plan | undefined, id: string, signal: AbortSignal): Promise<Accepted> {
    const record = await awaitFirstChanges(options, id, signal);
    const changes = (await Array.fromAsync(parts.readChanges(id, 0, { signal }))).flat();
    return { plan, record, changes: changes.slice(0, record?.apply.changeCount) };
  }

  /** @throws BlixardError INVALID_ARGUMENT for the header, APPLY_IN_PROGRESS, STORE_*. The plan has all others */
  async function apply(
    given: ApplyInput,
    writers: Writers & Pick<ApplyPorts, "readListeners">,
    signal: AbortSignal,
  ): Promise<Accepted> {
    const header = { ...given.header, deferPruning: true, onlyIfComplete: false };
    const input = { ...given, header };
    // The plan must see all that an earlier apply has written, also through another server.
    await catchUp(options, signal);
    requireStackFeature(view(), input);
    const plan = await diff(input, signal);
    const unstored = { plan, record: undefined, changes: [] };
    if (header.withdraw) {
      const steps = forOlderPeers("recordedApplies", planWithdrawal(view(), plan.targets));
      return { ...unstored, plan: await writeNow(input, { ...plan, steps, problems: [] }, steps, writers, signal) };
    }
    if (plan.problems.length > 0) return unstored;
    const stagesImages = header.stagesImages && allServersHave(view().nodes(), "recordedApplies");
    // Only the caller can provide images, so no record waits for them. It gets what it needs for that, such as a network.
    if (plan.steps.some(isImport))
      return given.header.onlyIfComplete
        ? unstored
        : {
            ...unstored,
            plan: await writeNow(input, plan, findPreparations(plan.steps, stagesImages), writers, signal),
          };
    const items = plan.targets.length === input.declarations.length ? itemsOfTargets(plan, input) : itemsOf(input);
    const cause = { ...input, id: idOf(newId()), operationId: "", items };
    const record = {
      ...withApply(newRecord(options, cause, plan.projects), stackOfApply(plan)),
      header: { ...header, ...plan.consent },
      appliedFrom: plan.appliedFrom,
      project: input.project ?? "",
    };
    await storeStacks(options, input, plan, record.apply.created, signal);
    const isFollowing = findPredecessors(view(), record).some((other) => isRunning(other.apply));
    if (isFollowing || hasWork(plan, record) || (await hasClosedPort(plan, record, writers, signal)))
      return answer(plan, await storeApply(options, record, items, input.principal, signal), signal);
    await supersedeFailures(options, record, input.principal, signal);
    return unstored;
  }

  function itemsOfTargets({ targets }: Plan, input: ApplyInput): readonly ApplyItemRecord[] {
    const named = withStagedVersions(view(), input.declarations, input.project);
    return targets.map(({ declaration, ...name }) => {
      if (!isProvided(declaration)) return create(ApplyItemRecordSchema, { declaration });
      const content = { case: declaration.content.case === "image" ? "image" : "template", value: {} } as const;
      const { project, file } = declaration;
      const imageDigest = lookUpImage(named, name)?.value.digest ?? "";
      return create(ApplyItemRecordSchema, { declaration: { name: name.name, project, file, content }, imageDigest });
    });
  }

  /** @throws BlixardError APPLY_NOT_UNDOABLE, OBJECT_NOT_FOUND, PERMISSION_DENIED, DISK_WOULD_BE_LOST, STORE_* */
  async function undo(request: UndoApplyRequest, caller: Caller, signal: AbortSignal): Promise<Accepted> {
    const { principal } = caller;
    const operationId = parseOperationId(request.operationId) ?? newId();
    // A repeated request must not undo its own undo.
    const id = idOf(JSON.stringify([describePrincipal(principal), request.project, operationId]));
    await catchUp(options, signal);
    const repeated = view()
      .applies.values()
      .find(({ value }) => value.apply.id === id || value.undoneBy === id);
    if (repeated !== undefined && !request.dryRun) return answer(undefined, repeated.value.apply.id, signal);
    const undone = chooseUndone(view(), principal, request);
    const earlier = byObject(await parts.readItems(firstIdOf(undone), "earlier", { signal }));
    const { items, notes } = planRollback(view(), [...earlier.values()], authorshipOf(undone));
    const isInProgress = isRunning(undone.apply);
    // Like a diff, a dry run shows what needs consent.
    const accepted = request.dryRun ? { ...request, swapVolumes: true, leaveData: [] } : request;
    const header = headerOfRollback(undone.header.name, accepted);
    const lost = isInProgress ? [] : findLost(view(), items).map((item) => titleOfObject(item.earlier.object));
    if (lost.length > 0) {
      const message = `apply ${undone.apply.id} has deleted ${listFirst(lost, NAMED_OBJECTS)} with data`;
      throw notUndoable(message, "Bring that back with `blixard trash restore` first.");
    }
    const planning = {
      view: view(),
      caller,
      header,
      project: "",
      appliedFrom: "",
      items,
      isPruning: false,
      isRollback: isInProgress,
      timeMs: clock.now(),
    };
    const planned = await planRecord({ ...planning, turns: createTurns(clock, signal) });
    const plan = { ...planned, warnings: [...notes, ...planned.notes] };
    if (request.dryRun) return { plan, record: undone, changes: [] };
    const exact = { ...header, ...plan.consent };
    if (isInProgress) {
      const undoer = { undoneBy: id, undoConsent: exact };
      return answer(undefined, await turnBack(options, undone.apply.id, undoer, principal, signal), signal);
    }
    if (planned.refusal !== undefined) throw planned.refusal;
    const fresh = newRecord(options, { id, operationId, principal, header: exact, items }, undone.apply.projects);
    const undoing = withApply(
      { ...fresh, appliedFrom: undone.appliedFrom },
      { undoes: undone.apply.id, ...stackOfRecord(undone) },
    );
    const record = { ...undoing, apply: withNotes(undoing.apply, notes) };
    if (!hasWork(plan, record))
      throw notUndoable(
        `nothing that apply ${undone.apply.id} has changed can go back`,
        plan.warnings.slice(0, NAMED_OBJECTS).join(" ") || undefined,
      );
    return answer(plan, await storeApply(options, record, items, principal, signal), signal);
  }

  /** Another server may have stored it just now. */
  async function find(id: string, signal: AbortSignal): Promise<StoredApply | undefined> {
    if (!view().applies.has(id)) await catchUp(options, signal);
    return view().applies.get(id)?.value;
  }

  return { diff, apply, undo, find, readChanges: parts.readChanges };
}

function stackOfApply({ stack: { id, records } }: Plan): Pick<Apply, "stack" | "stackId"> {
  return { stack: records.values().next().value?.stack.name ?? nameInStackId(id), stackId: id };
}

/** A prune of everything reads only the names of its declarations. */
function itemsOf({ declarations }: ApplyInput): readonly ApplyItemRecord[] {
  return declarations.map((declaration) => create(ApplyItemRecordSchema, { declaration }));
}

function idOf(seed: string): string {
  return hash("sha256", seed).slice(0, ID_LENGTH);
}

function authorOf(principal: Principal): StoredApply["author"] {
  if (principal.kind === "user") return { case: "user", value: principal.name };
  if (principal.kind === "owner") return { case: "owner", value: true };
  throw new BlixardError("PERMISSION_DENIED", `${describePrincipal(principal)} may not apply files`);
}

/** Writes steps of the plan without a stored apply. */
async function writeNow(
  input: ApplyInput,
  plan: Plan,
  steps: readonly Step[],
  writers: Writers,
  signal: AbortSignal,
): Promise<Plan> {
  const { written, refusal } = await writeSteps(
    {
      writers,
      signal,
      callerNow: () => input,
      fileOf: ({ change }) => input.declarations[change.declaration ?? -1]?.file || input.header.name,
      newStepId: () => undefined,
      restoredApplyIdsOf: () => [],
      reservedAddresses: reserveAddresses(input),
    },
    steps,
  );
  const marked = plan.steps.map((step) =>
    written.has(step) ? { ...step, change: { ...step.change, done: true } } : step,
  );
  const problems = refusal === undefined ? plan.problems : [problemOf(refusal.error, refusal.step?.change.declaration)];
  return { ...plan, steps: marked, problems };
}

interface Cause {
  readonly id: string;
  readonly operationId: string;
  readonly principal: Principal;
  readonly header: ApplyHeader;
  readonly items: readonly ApplyItemRecord[];
}

function newRecord({ clock, telemetry }: ApplyRequestOptions, cause: Cause, projects: readonly string[]): StoredApply {
  const { id, operationId, principal, header, items } = cause;
  const caller = describePrincipal(principal);
  const operation = { operationId, caller, timeMs: clock.now(), trace: telemetry.tracing.active() };
  const created = changeOf({ ...operation, project: "", requestDigest: "" });
  const encoded = items.map((item) => toBinary(ApplyItemRecordSchema, item));
  const digest = createHash("sha256")
    .update(JSON.stringify([caller, projects]))
    .update(toBinary(ApplyHeaderSchema, header));
  for (const bytes of encoded) digest.update(bytes);
  const apply = create(ApplySchema, {
    id,
    file: header.name,
    projects: [...projects],
    created,
    state: ApplyState.WRITING,
  });
  const declaredBytes = encoded.reduce((sum, { length }) => sum + length, 0);
  const fields = { author: authorOf(principal), digest: digest.digest("hex"), lineage: [id], declaredBytes };
  return { ...create(ApplyRecordSchema, fields), apply, header };
}

/** Resolves with the ID of the apply, which is that of an earlier one if the request has joined it. */
async function storeApply(
  options: ApplyRequestOptions,
  record: StoredApply,
  items: readonly ApplyItemRecord[],
  principal: Principal,
  signal: AbortSignal,
): Promise<string> {
  const { store, cache, clock, withinQuota } = options;
  const { id, projects } = record.apply;
  // It takes nothing from the quotas, but counts towards the project's rate of writes.
  const growth = { project: projects[0] ?? "", title: "the apply", usage: noUsage };
  const puts = partsOfItems(id, "declared", 0, items).map(({ put }) => put);
  const last = puts.splice(-1);
  let draftRevision = 0n;
  async function send(transaction: Transaction): Promise<boolean> {
    const own = { compare: [unchanged(applyKey(id), { modRevision: draftRevision })] };
    const { succeeded, revision } = await withinQuota(growth, combine([own, transaction]), { signal });
    if (succeeded) draftRevision = revision;
    await readBack(cache, clock, revision, signal);
    return succeeded;
  }
  return settle("store the apply", async () => {
    const guard = await store.get(applyGuardKey, { signal });
    await cache.waitForRevision(guard?.modRevision ?? 0n, signal);
    const twin = findTwin(cache.snapshot(), record);
    if (twin !== undefined) return { value: twin.apply.id };
    requireRoom(cache.snapshot(), record);
    // The record of a draft lets the leader find the parts of a request that has ended halfway.
    const draft = putApply(withApply(record, { state: ApplyState.UNSPECIFIED }));
    for (let [put] = puts; put !== undefined; [put] = puts) {
      if (!(await send({ compare: [], success: [draft, put] }))) return undefined;
      puts.shift();
    }
    const view = cache.snapshot();
    const takeover = planTakeover(view, { ...record, sequence: view.revision }, principal);
    const guarding = { kind: "put", key: applyGuardKey, value: new Uint8Array() } as const;
    const isStored = await send(
      combine([takeover, { compare: [unchanged(applyGuardKey, guard)], success: [...last, guarding] }]),
    );
    return isStored ? { value: id } : undefined;
  });
}

/** An apply that has nothing to do is not stored, so the failures of its stack must record that they are over. */
function supersedeFailures(
  { store, cache, clock }: ApplyRequestOptions,
  { appliedFrom, apply: { projects } }: StoredApply,
  principal: Principal,
  signal: AbortSignal,
): Promise<void> {
  const own = projects.filter((project) => hasRole(principal, "operator", project));
  return settle("close the failed apply", async () => {
    const view = cache.snapshot();
    const writes = listStandingFailures(view)
      .filter((failed) => failed.appliedFrom === appliedFrom && covers(own, failed))
      .map(({ failure: _failure, ...record }) => rewrite(view, { ...record, isSuperseded: true }));
    if (writes.length === 0) return { value: undefined };
    const { succeeded, revision } = await store.transact(combine(writes), { signal });
    await readBack(cache, clock, revision, signal);
    return succeeded ? { value: undefined } : undefined;
  });
}

/** The rollback has the rights of the user who asks for it. */
function turnBack(
  { store, cache, clock }: ApplyRequestOptions,
  id: string,
  undoer: Pick<StoredApply, "undoneBy" | "undoConsent">,
  principal: Principal,
  signal: AbortSignal,
): Promise<string> {
  return settle("undo the apply", async () => {
    const record = cache.snapshot().applies.get(id)?.value;
    if (record === undefined || hasEnded(record.apply))
      throw notUndoable(`apply ${id} has just ended`, "Look at its result with `blixard applies`.");
    if (record.apply.state === ApplyState.GOING_BACK) return { value: id };
    const failure = create(ApplyFailureSchema, {
      message: `${describePrincipal(principal)} has undone it`,
      code: "CANCELLED",
    });
    const next = { ...turnedBack(record, { failure }), author: authorOf(principal), ...undoer };
    const { succeeded, revision } = await store.transact(rewrite(cache.snapshot(), next), { signal });
    await readBack(cache, clock, revision, signal);
    return succeeded ? { value: id } : undefined;
  });
}

async function awaitFirstChanges({ cache, clock }: CachedStore, id: string, signal: AbortSignal) {
  const read = () => cache.snapshot().applies.get(id)?.value;
  const done = new AbortController();
  const until = AbortSignal.any([signal, done.signal]);
  const limit = clock.delay(LEADER_PATIENCE_MS, until).then(
    () => done.abort(),
    () => undefined,
  );
  for await (const _change of cache.subscribe(until)) {
    const apply = read()?.apply;
    if (apply !== undefined && (apply.progress !== "" || hasEnded(apply))) break;
  }
  done.abort();
  await limit;
  signal.throwIfAborted();
  return read();
}
