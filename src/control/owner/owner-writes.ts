/**
 * The leader's writes for a group or a job: its part `assigned`, and its VMs through the usual admission.
 *
 * A plan that counts VMs is right only if it has seen all of them. But a cache can be behind, and a write whose answer
 * was lost can arrive late. So a pass first changes a guard key, and waits until its cache has that change. All its
 * writes compare this key. Each write of an earlier pass or leader is then either in the view, or will fail.
 */
import { BlixardError } from "#base/errors.ts";
import { type Kind, type KindMessage, nameOf, type ObjectOf } from "#kinds/kind.ts";
import type { CachedStore } from "#store/cache/read-back.ts";
import { objectKey, passGuardKey } from "#store/kv/keys.ts";
import { type LeaderTerm, transactInTerm } from "#store/kv/leader-term.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import { planObjectWrite } from "#store/repositories/object-repository.ts";
import { createVmRepository } from "#store/repositories/vm-repository.ts";
import { createQuotaGate } from "#store/writes/quota-gate.ts";
import { type RevisionCompare, unchanged } from "#store/writes/transaction-parts.ts";
import { createVmWriter } from "#store/writes/vm-writer.ts";
import { outdated, withConditions } from "#store/writes/with-conditions.ts";
import type { AdmissionOptions } from "../admission.ts";
import { createVmAdmission, type VmAdmission } from "../vm/vm-admission.ts";

/** Its writes throw NOT_LEADER after the term, and STORE_CONFLICT if someone else has changed the owner. */
export interface OwnerWriter<T extends KindMessage> {
  /** Resolves when the cache has the change. */
  assign(assigned: T["assigned"]): Promise<void>;
  readonly vms: VmAdmission;
}

/** @param owner as the view has it at this moment */
export type WriterOf = <T extends KindMessage>(kind: Kind<T>, owner: ObjectOf<T>) => OwnerWriter<T>;

export interface OwnerWrites {
  /**
   * Plan after this, not before. It is a write, so call it only if there is work.
   * @throws BlixardError NOT_LEADER, STORE_*
   */
  begin(term: LeaderTerm, reconcilerName: string): Promise<WriterOf>;
}

type Options = CachedStore & AdmissionOptions;

export function createOwnerWrites(options: Options): OwnerWrites {
  return {
    async begin(term, reconcilerName) {
      const key = passGuardKey(reconcilerName);
      const modRevision = await transactInTerm(options.store, term, [{ kind: "put", key, value: new Uint8Array() }]);
      if (modRevision === undefined) throw outdated();
      await options.cache.waitForRevision(modRevision, term.signal);
      return (kind, owner) => createWriter(options, term, unchanged(key, { modRevision }), kind, owner);
    },
  };
}

/** Resolves with undefined if the owner has changed meanwhile. That change causes another pass. */
export async function unlessOutdated<T>(work: Promise<T>): Promise<T | undefined> {
  try {
    return await work;
  } catch (error) {
    if (error instanceof BlixardError && error.code === "STORE_CONFLICT") return undefined;
    throw error;
  }
}

/** Returns whether the error is about this one request, and not about the store or the leader's term. */
export function isRefusal(error: unknown): error is BlixardError {
  if (!(error instanceof BlixardError)) return false;
  return error.fault !== "system" && error.code !== "CANCELLED" && error.code !== "STORE_FULL";
}

function createWriter<T extends KindMessage>(
  options: Options,
  term: LeaderTerm,
  guard: RevisionCompare,
  kind: Kind<T>,
  owner: ObjectOf<T>,
): OwnerWriter<T> {
  const { cache, clock, telemetry } = options;
  const name = nameOf(kind, owner);
  const isCurrent = cache.snapshot().objectById(kind, owner.metadata.id) === owner;
  let seen = { value: owner, modRevision: (isCurrent && cache.snapshot().objectRevision(name)) || -1n };
  const store = withConditions(options.store, term, () => [guard, unchanged(objectKey(name), seen)]);
  const withinQuota = createQuotaGate({ store, cache, clock, tracing: telemetry.tracing });
  const vms = createVmRepository(store, createVmWriter({ store, cache, clock, withinQuota }));
  return {
    async assign(assigned) {
      const after = { ...seen.value, assigned };
      const transaction = planObjectWrite(cache.snapshot(), kind, { before: seen.value, after });
      const { succeeded, revision } = await store.transact(transaction, { signal: term.signal });
      if (!succeeded) throw outdated();
      seen = { value: after, modRevision: revision };
      await cache.waitForRevision(revision, term.signal);
    },
    vms: createVmAdmission({ ...options, vms, images: createImageRepository(store), isForOwner: true }),
  };
}
