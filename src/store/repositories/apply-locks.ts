/**
 * In each project, one apply writes at a time. Otherwise, two versions of a file could leave a mix of both. A lock is a
 * key with a lease, so it ends by itself when its server is lost.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { pause } from "#base/waiting.ts";
import { inProject } from "#model/project.ts";
import { applyLockKey } from "../kv/keys.ts";
import type { KeyValueStore } from "../kv/key-value-store.ts";
import { absent, getKey } from "../writes/transaction-parts.ts";

export interface ApplyLock extends AsyncDisposable {
  readonly revision: bigint;
  /** Aborted when another apply may have got it. */
  readonly lost: AbortSignal;
}

export interface ApplyLocks {
  /** Waits for other applies. @throws BlixardError APPLY_IN_PROGRESS, REQUEST_TOO_LARGE, STORE_* */
  acquire(projects: readonly string[], holder: string, signal: AbortSignal): Promise<ApplyLock>;
}

const TTL_MS = 10_000;
/** Longer than the lock of a lost server lasts. */
const PATIENCE_MS = 30_000;
const RETRY_MS = 100;
/** All are taken in one transaction, so two applies never wait for each other. */
const MAXIMUM_PROJECTS = 100;

export function createApplyLocks(store: KeyValueStore, clock: Clock): ApplyLocks {
  async function take(
    projects: readonly string[],
    holder: string,
    leaseId: string,
    signal: AbortSignal,
  ): Promise<bigint> {
    const keys = projects.map(applyLockKey);
    const value = new TextEncoder().encode(holder);
    const transaction = {
      compare: keys.map(absent),
      success: keys.map((key) => ({ kind: "put", key, value, leaseId }) as const),
      failure: keys.map(getKey),
    };
    for (const endMs = clock.monotonicMs() + PATIENCE_MS; ; await clock.delay(RETRY_MS, signal)) {
      const { succeeded, revision, gets } = await store.transact(transaction, { signal });
      if (succeeded) return revision;
      const index = gets.findIndex((entry) => entry !== undefined);
      if (index === -1 || clock.monotonicMs() < endMs) continue;
      const other = new TextDecoder().decode(gets[index]?.value);
      throw new BlixardError("APPLY_IN_PROGRESS", `${other} is applying changes${inProject(projects[index] ?? "")}`, {
        hint: "This apply has changed nothing. Run `blixard diff` when the other one has ended.",
      });
    }
  }

  return {
    async acquire(projects, holder, signal) {
      if (projects.length > MAXIMUM_PROJECTS) {
        const hint = `Apply at most ${MAXIMUM_PROJECTS} at once.`;
        throw new BlixardError("REQUEST_TOO_LARGE", `${projects.length} projects are too many`, { hint });
      }
      const lease = await store.grantLease(TTL_MS, { signal });
      await using held = new AsyncDisposableStack();
      held.defer(() => store.revokeLease(lease.id).catch(() => undefined));
      const released = held.adopt(new AbortController(), (controller) => controller.abort());
      const lost = new AbortController();
      const renew = async (): Promise<void> => {
        while (await pause(clock, TTL_MS / 3, released.signal)) await store.renewLease(lease.id);
      };
      renew().catch((cause: unknown) =>
        lost.abort(new BlixardError("LEASE_LOST", "the apply has lost its lock", { cause })),
      );
      const revision = await take(projects, holder, lease.id, signal);
      const lock = held.move();
      return { revision, lost: lost.signal, [Symbol.asyncDispose]: () => lock.disposeAsync() };
    },
  };
}
