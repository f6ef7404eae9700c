/**
 * Holds the leases of a host's guests, and says when each must be frozen or may thaw. It needs no daemon. Simulated
 * hosts use it too. `model/cluster/guest-lease.ts` explains why this is safe.
 *
 *   runs ──its lease ends──► frozen ──a later deadline of its own, or `thaw`──► runs
 *
 * Deadlines are in the host's uptime, which (unlike timers) also advances during suspension.
 */
import { assert } from "#base/assert.ts";
import type { Clock } from "#base/clock.ts";
import { NOT_NEEDED } from "#base/waiting.ts";
import {
  type GuestFreeze,
  type GuestLease,
  isFrozen,
  type NodeLease,
  planWitnessDeadline,
} from "#model/cluster/guest-lease.ts";

export interface Fence {
  /** @param onChange must freeze or thaw the guest before it returns */
  add(instanceId: string, lease: GuestLease, onChange: (freeze: GuestFreeze) => void): void;
  remove(instanceId: string): void;
  /** A frozen guest thaws if it gets no lease, or a deadline that is still to come. */
  setLease(instanceId: string, lease: GuestLease): void;
  /** Moves the deadline that the guest has of its own, or will get. It is never moved back. */
  renew(instanceId: string, deadlineMs: number): void;
  setNodeLease(lease: Pick<NodeLease, "deadlineMs" | "witnesses">): void;
  /** A witness has answered the question that was sent at this time. */
  confirm(witness: string, askedMs: number): void;
  /**
   * Thaws a guest that has the lease of its node, unless that has ended since the daemon asked the store.
   * @param askedMs after this time, the store has said that the VM is still here
   */
  thaw(instanceId: string, askedMs: number): void;
  /** While this is true, no guest with the lease of the node may start. */
  hasEnded(): boolean;
}

export interface FenceOptions {
  readonly clock: Clock;
  readonly readUptimeMs: () => number;
  /** The uptime is read at least this often, because timers stop while the host is suspended. */
  readonly pollMs: number;
}

interface Held {
  lease: GuestLease;
  renewedMs?: number;
  freeze?: GuestFreeze;
  readonly onChange: (freeze: GuestFreeze) => void;
}

export function createFence({ clock, readUptimeMs, pollMs }: FenceOptions): Fence {
  const guests = new Map<string, Held>();
  let storeDeadlineMs = Infinity;
  let witnessDeadlines = new Map<string, number>();
  /** The node has had its lease without a gap since then. Undefined: the lease has ended. */
  let heldSinceMs: number | undefined = -Infinity;
  let timer: { readonly dueMs: number; readonly cancel: AbortController } | undefined;

  function deadlineOf(lease: GuestLease): number {
    if (lease !== "node") return lease === "none" ? Infinity : lease.deadlineMs;
    if (heldSinceMs === undefined) return -Infinity;
    return witnessDeadlines.size === 0
      ? storeDeadlineMs
      : Math.max(storeDeadlineMs, Math.min(...witnessDeadlines.values()));
  }

  function report(guest: Held, freeze: Omit<GuestFreeze, "awaitsDaemon">): void {
    guest.freeze = { ...freeze, awaitsDaemon: guest.lease === "node" };
    guest.onChange(guest.freeze);
  }

  function thaw(guest: Held): void {
    assert(guest.lease !== "node" || heldSinceMs !== undefined, "no guest thaws after its node's lease has ended");
    if (guest.freeze !== undefined && isFrozen(guest.freeze))
      report(guest, { ...guest.freeze, endTimeMs: clock.now() });
  }

  /** Call this before each renewal too. If the timer is late, a renewal must not hide that the lease has ended. */
  function check(): void {
    const nowMs = readUptimeMs();
    if (deadlineOf("node") <= nowMs) heldSinceMs = undefined;
    let nextMs = Infinity;
    for (const guest of guests.values()) {
      if (isFrozen(guest.freeze)) continue;
      const deadlineMs = deadlineOf(guest.lease);
      if (deadlineMs <= nowMs) report(guest, { startTimeMs: clock.now() });
      else if (deadlineMs < nextMs) nextMs = deadlineMs;
    }
    checkAt(nextMs === Infinity ? nextMs : Math.min(nextMs, nowMs + pollMs), nowMs);
    assertFenced(nowMs);
  }

  /** The guardian goes on after an error, so a guest that could outlive its lease is frozen first. */
  function assertFenced(nowMs: number): void {
    const isWatched = (deadlineMs: number): boolean => nowMs < deadlineMs && (timer?.dueMs ?? Infinity) <= deadlineMs;
    let isFenced = true;
    for (const guest of guests.values()) {
      if (guest.lease === "none" || isFrozen(guest.freeze) || isWatched(deadlineOf(guest.lease))) continue;
      isFenced = false;
      report(guest, { startTimeMs: clock.now() });
    }
    assert(isFenced, "a guest runs only within its lease, and a timer is set for the end of that lease");
  }

  /** One timer serves all later deadlines, because each heartbeat moves them. */
  function checkAt(dueMs: number, nowMs: number): void {
    if (timer !== undefined && timer.dueMs <= dueMs && dueMs !== Infinity) return;
    timer?.cancel.abort(NOT_NEEDED);
    timer = undefined;
    if (dueMs === Infinity) return;
    const own = { dueMs, cancel: new AbortController() };
    timer = own;
    function onDue(): void {
      if (timer === own) timer = undefined;
      check();
    }
    clock.delay(Math.max(1, dueMs - nowMs), own.cancel.signal).then(onDue, () => undefined);
  }

  return {
    add(instanceId, lease, onChange) {
      guests.set(instanceId, { lease, onChange });
      check();
    },
    remove(instanceId) {
      guests.delete(instanceId);
      check();
    },
    setLease(instanceId, given) {
      const guest = guests.get(instanceId);
      if (guest === undefined) return;
      const lease =
        typeof given === "string" ? given : { deadlineMs: Math.max(given.deadlineMs, guest.renewedMs ?? 0) };
      guest.lease = lease;
      const { freeze } = guest;
      if (lease !== "node" && deadlineOf(lease) > readUptimeMs()) thaw(guest);
      else if (freeze !== undefined && isFrozen(freeze) && freeze.awaitsDaemon !== (lease === "node"))
        report(guest, freeze);
      check();
    },
    renew(instanceId, deadlineMs) {
      const guest = guests.get(instanceId);
      if (guest === undefined) return;
      guest.renewedMs = Math.max(deadlineMs, guest.renewedMs ?? 0);
      if (typeof guest.lease === "string" || deadlineMs <= guest.lease.deadlineMs) return;
      guest.lease = { deadlineMs };
      if (!isFrozen(guest.freeze) || deadlineMs <= readUptimeMs()) return;
      thaw(guest);
      check();
    },
    setNodeLease({ deadlineMs = Infinity, witnesses }) {
      check();
      storeDeadlineMs = deadlineMs;
      witnessDeadlines = new Map(witnesses.map((each) => [each, witnessDeadlines.get(each) ?? -Infinity]));
      const nowMs = readUptimeMs();
      if (deadlineMs > nowMs) heldSinceMs ??= nowMs;
      check();
    },
    confirm(witness, askedMs) {
      const knownMs = witnessDeadlines.get(witness);
      if (knownMs === undefined) return;
      check();
      witnessDeadlines.set(witness, Math.max(knownMs, planWitnessDeadline(askedMs)));
    },
    thaw(instanceId, askedMs) {
      check();
      const guest = guests.get(instanceId);
      if (guest?.lease === "node" && heldSinceMs !== undefined && heldSinceMs < askedMs) thaw(guest);
      check();
    },
    hasEnded() {
      check();
      return heldSinceMs === undefined;
    },
  };
}
