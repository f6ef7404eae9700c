/**
 * Everything that the leader stores for one apply: its progress, the earlier settings, and the steps themselves.
 *
 * Each write holds only while the apply's record is as this journal has left it. So a request that replaces or undoes the
 * apply stops its steps at once, and a late write of an earlier attempt fails.
 */
import type { Apply, PlannedChange } from "#gen/api/blixard/v1/apply_pb.ts";
import type { ProblemEvidence } from "#gen/api/blixard/v1/problem_pb.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { Trash } from "#disks/leader/trash.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { type Kind, pathOf } from "#kinds/kind.ts";
import { grantsOf } from "#model/access/access.ts";
import type { Principal } from "#model/access/principal.ts";
import { applyIdsOf, stepIdOfApply } from "#model/applied.ts";
import type { EvidenceQuery } from "#model/log/log-query.ts";
import { type CachedStore, catchUp } from "#store/cache/read-back.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { StoreOperation } from "#store/kv/key-value-store.ts";
import { applyKey } from "#store/kv/keys.ts";
import type { LeaderTerm } from "#store/kv/leader-term.ts";
import type { Versioned } from "#store/records/record-codec.ts";
import type { StoredApply } from "#store/records/apply-record.ts";
import {
  createApplyParts,
  partsOfChanges,
  partsOfItems,
  putApply,
  withApply,
} from "#store/repositories/apply-repository.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import { createObjectRepository } from "#store/repositories/object-repository.ts";
import { createVmRepository } from "#store/repositories/vm-repository.ts";
import { createQuotaGate } from "#store/writes/quota-gate.ts";
import { unchanged } from "#store/writes/transaction-parts.ts";
import { createVmWriter } from "#store/writes/vm-writer.ts";
import { withConditions } from "#store/writes/with-conditions.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { HostListener, ListenerState } from "#model/network/host-listener.ts";
import { createObjectAdmission, type ObjectAdmissionOptions } from "../../objects/object-admission.ts";
import { createVmAdmission } from "../../vm/vm-admission.ts";
import type { Caller, Step, Writers } from "../steps.ts";
import { byObject, captureEarlier, type EarlierItem, imagesOfEarlier, isEarlier } from "./earlier.ts";
import { firstIdOf, authorshipOf, turnedBack } from "./authorship.ts";
import { type WriteResult, writeSteps } from "./write-steps.ts";

/** The API provides these, because its own methods do the same. */
export interface ApplyPorts extends Pick<Writers, "deleteImage"> {
  readonly trash: Pick<Trash, "restore">;
  /** See `Caller.authorize`. */
  authorize(principal: Principal, kind: Kind, verb: "create" | "update" | "delete", project: string): void;
  /** The answers have the order of the listeners. @throws if the node does not answer */
  readonly readListeners: (
    nodeId: string,
    listeners: readonly HostListener[],
    signal: AbortSignal,
  ) => Promise<readonly ListenerState[]>;
  /** Returns undefined if the nodes that answer have nothing. */
  readEvidence(project: string, query: EvidenceQuery, signal: AbortSignal): Promise<ProblemEvidence | undefined>;
}

export interface JournalOptions extends CachedStore, Pick<ObjectAdmissionOptions, "checks"> {
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly newId: () => string;
}

export type Journal = Awaited<ReturnType<typeof openJournal>>;

/** The record is rewritten with each progress, and has about 100 bytes for each. */
const MAXIMUM_KEPT_IMAGES = 2000;

/** It and its methods throw NOT_LEADER after the term, and STORE_CONFLICT after somebody else has changed the record. */
export async function openJournal(
  options: JournalOptions,
  ports: ApplyPorts,
  term: LeaderTerm,
  stored: Versioned<StoredApply>,
) {
  const { cache, newId } = options;
  const { signal } = term;
  const { id } = stored.value.apply;
  let seen = stored;
  const store = withConditions(options.store, term, () => [unchanged(applyKey(id), seen)]);
  const writers = createWriters({ ...options, store }, ports);
  const parts = createApplyParts(store);

  /** Resolves when the cache has it, and so everything that was written before. */
  async function save(next: StoredApply, ...others: readonly StoreOperation[]): Promise<void> {
    const value = { ...next, projectIds: withProjectIds(cache.snapshot(), next) };
    const { revision } = await store.transact({ compare: [], success: [putApply(value), ...others] }, { signal });
    seen = { value, modRevision: revision };
    await cache.waitForRevision(revision, signal);
  }

  await save(stored.value);
  const declared = await parts.readItems(id, "declared", { signal });
  const earlier = byObject(await parts.readItems(firstIdOf(seen.value), "earlier", { signal }));
  /** Only an undo has these. */
  const undoneItems = byObject(declared);
  const settled = new Set<string>();
  for await (const changes of parts.readChanges(id, seen.value.apply.firstChangeBack ?? 0, { signal }))
    for (const change of changes) noteChange(settled, change);

  async function keepEarlier(steps: readonly Step[]): Promise<void> {
    const fresh = new Map<string, EarlierItem>();
    for (const { change } of steps) {
      const path = pathOf(change);
      const item =
        change.action !== "run" && captureEarlier(cache.snapshot(), change, fresh.get(path) ?? earlier.get(path));
      if (item) fresh.set(path, item);
    }
    const freshParts = partsOfItems(firstIdOf(seen.value), "earlier", seen.value.earlierCount, [...fresh.values()]);
    for (const { entries, put } of freshParts) {
      const items = entries.filter(isEarlier);
      const images = items.flatMap(imagesOfEarlier);
      const keptImages = [...new Set([...seen.value.keptImages, ...images])].slice(0, MAXIMUM_KEPT_IMAGES);
      await save({ ...seen.value, earlierCount: seen.value.earlierCount + items.length, keptImages }, put);
      for (const item of items) earlier.set(pathOf(item.earlier.object), item);
    }
  }

  async function log(changes: readonly PlannedChange[]): Promise<void> {
    for (const { entries, put } of partsOfChanges(id, seen.value.apply.changeCount, changes)) {
      await save(withApply(seen.value, { changeCount: seen.value.apply.changeCount + entries.length }), put);
      for (const change of entries) noteChange(settled, change);
    }
  }

  function callerNow(): Caller {
    const principal = principalOfAuthor(cache.snapshot(), seen.value);
    return { principal, authorize: (...request) => ports.authorize(principal, ...request) };
  }

  function send(steps: readonly Step[], reservedAddresses: ReadonlySet<string>): Promise<WriteResult> {
    const record = seen.value;
    const isRollback = record.apply.firstChangeBack !== undefined;
    const { writerId } = authorshipOf(record);
    const fileOf = ({ change }: Step): string =>
      (!isRollback && declared[change.declaration ?? -1]?.declaration?.file) || record.header.name;
    const newStepId = (): string => stepIdOfApply(writerId, newId());
    const restored = isRollback ? earlier : undoneItems;
    const restoredApplyIdsOf = ({ change }: Step) => applyIdsOf(restored.get(pathOf(change))?.earlier.lastWriter);
    return writeSteps({ writers, callerNow, fileOf, newStepId, restoredApplyIdsOf, reservedAddresses, signal }, steps);
  }

  return {
    declared,
    callerNow,
    save,
    record: (): StoredApply => seen.value,
    earlier: (): readonly EarlierItem[] => [...earlier.values()],
    /** Returns whether the object has got its declared settings. A later plan must not give them again. */
    isSettled: (path: string): boolean => settled.has(path),
    update: (changes: Partial<Apply>, ...others: readonly StoreOperation[]) =>
      save(withApply(seen.value, changes), ...others),
    async turnBack(changes: Partial<Apply>): Promise<void> {
      await save(turnedBack(seen.value, changes));
      settled.clear();
    },
    async write(steps: readonly Step[], reservedAddresses: ReadonlySet<string>): Promise<WriteResult> {
      if (seen.value.apply.firstChangeBack === undefined) await keepEarlier(steps);
      const result = await send(steps, reservedAddresses);
      await log(steps.filter((step) => result.written.has(step)).map(({ change }) => ({ ...change, done: true })));
      return result;
    },
  };
}

function createWriters(options: JournalOptions, { deleteImage }: ApplyPorts): Writers {
  const { store, cache, clock, telemetry, newId } = options;
  const writing = { ...options, newOperationId: newId };
  const withinQuota = createQuotaGate({ store, cache, clock, tracing: telemetry.tracing });
  const vms = createVmRepository(store, createVmWriter({ store, cache, clock, withinQuota }));
  const repository = createObjectRepository(store, cache, clock, withinQuota);
  const images = createImageRepository(store);
  return {
    vms: createVmAdmission({ ...writing, vms, images }),
    images: {
      get: (name, call) => images.get(name, call),
      // The next step takes the version that the cache has for the name.
      async chooseVersion(choice, call) {
        await images.chooseVersion(choice, call);
        await catchUp(options, call?.signal);
      },
    },
    objects: createObjectAdmission({ ...writing, repository, newObjectId: newId }),
    deleteImage,
  };
}

/** A VM that was stopped for another object has yet to start. One that was stopped for its restart has its settings. */
function noteChange(settled: Set<string>, change: PlannedChange): void {
  const { action, reason, kind } = change;
  // This only cancels the run of a job.
  if (action === "stop" && kind !== "vm") return;
  if (action === "stop" && reason !== "") settled.delete(pathOf(change));
  else if (["create", "update", "stop", "restart"].includes(action)) settled.add(pathOf(change));
}

function withProjectIds(view: StoreView, { apply, projectIds }: StoredApply): Record<string, string> {
  const present = apply.projects.flatMap((name) => view.object(projectKind, name, name)?.metadata ?? []);
  return { ...Object.fromEntries(present.map(({ name, id }) => [name, id])), ...projectIds };
}

/** @throws BlixardError PERMISSION_DENIED */
function principalOfAuthor({ users }: StoreView, { author }: StoredApply): Principal {
  if (author.case === "owner") return { kind: "owner" };
  const user = users.get(author.value ?? "");
  if (user !== undefined) return { kind: "user", name: user.name, ...grantsOf(user) };
  throw new BlixardError("PERMISSION_DENIED", `access of user ${author.value} was revoked`, {
    hint: "Somebody else can apply the file again, or undo the apply.",
  });
}
