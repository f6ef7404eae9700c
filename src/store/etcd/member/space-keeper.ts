/**
 * Frees space in a full store. At its limit, a member raises an alarm, and all members refuse every write until the
 * history is compacted, the file is defragmented and the alarm is cleared. Each node does this for its own member.
 *
 * The refused writes include the heartbeats of servers, whose guests then end. So a file that consists mostly of free
 * pages is defragmented before it reaches the limit.
 *
 * The member is blocked meanwhile. So if several are full, they take turns, and the leader is last, after it has
 * transferred leadership. Before the limit, a member waits until the cluster can spare it (`member-turn.ts`).
 */
import type { Clock } from "#base/clock.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import type { Logger } from "#telemetry/port.ts";
import type { MemberStatus } from "../../kv/key-value-store.ts";
import type { EtcdMaintenance } from "../client/etcd-maintenance.ts";
import type { TakeTurn } from "./member-turn.ts";

export interface SpaceKeeperOptions {
  readonly maintenance: Pick<EtcdMaintenance, "status" | "fullMembers" | "recoverSpace">;
  /** Transfers leadership to another member, if there is one. */
  readonly handOverLeadership: (signal: AbortSignal) => Promise<unknown>;
  readonly takeTurn: TakeTurn;
  /** Size of the database at which the member raises the alarm. */
  readonly limitBytes: number;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly tasks: Tasks;
  /** Interval of checks. Default 10 s. */
  readonly intervalMs?: number;
}

const DEFAULT_INTERVAL_MS = 10_000;
/** Minimum time between two attempts, because a store full of live data fills up again at once. */
const RETRY_MS = 5 * 60_000;
/** Maximum time to wait for the others, which may be down. */
const TURN_TIMEOUT_MS = 2 * 60_000;
/** Below the alert for operators. */
const EARLY_SHARE = 0.7;
/** From here on, it does not wait for missing members: a full store would stop writes for longer. */
const URGENT_SHARE = 0.9;

export function createSpaceKeeper(options: SpaceKeeperOptions): Repetition {
  const { maintenance, clock, logger, tasks, intervalMs = DEFAULT_INTERVAL_MS } = options;
  /** Time of the monotonic clock. Undefined without an alarm. */
  let fullSinceMs: number | undefined;

  /** Undefined: it is not this member's turn. Otherwise, the members whose alarm to clear. */
  async function planTurn(status: MemberStatus, signal: AbortSignal): Promise<readonly string[] | undefined> {
    const full = await maintenance.fullMembers(signal);
    fullSinceMs ??= clock.monotonicMs();
    if (clock.monotonicMs() - fullSinceMs >= TURN_TIMEOUT_MS) return full;
    return nextToFree(full, status.leaderId) === status.memberId ? [status.memberId] : undefined;
  }

  /** @param memberIds whose alarm to clear */
  async function recover(memberIds: readonly string[], signal: AbortSignal): Promise<void> {
    try {
      const isFull = memberIds.length > 0;
      if (isFull) logger.warn("the store's database is full; compacting its history");
      else logger.info("the store's database has much free space; defragmenting it");
      const { leaderId, memberId } = await maintenance.status(signal);
      if (leaderId === memberId) await options.handOverLeadership(signal);
      await maintenance.recoverSpace(memberIds, signal);
      if (isFull) logger.warn("the store's database accepts writes again");
    } catch (error) {
      if (!signal.aborted) logger.error("compacting the store's database did not free enough space", {}, error);
    }
  }

  /** Returns whether an attempt was made. @throws if the member does not respond */
  async function freeSpace(signal: AbortSignal): Promise<boolean> {
    const status = await maintenance.status(signal);
    if (status.alarms.includes("NOSPACE")) {
      const memberIds = await planTurn(status, signal);
      if (memberIds !== undefined) await recover(memberIds, signal);
      return memberIds !== undefined;
    }
    fullSinceMs = undefined;
    const share = Number(status.databaseSizeBytes) / options.limitBytes;
    if (share < EARLY_SHARE || status.databaseInUseBytes >= status.databaseSizeBytes / 2n) return false;
    if (await options.takeTurn(() => recover([], signal), signal)) return true;
    if (share >= URGENT_SHARE) await recover([], signal);
    return share >= URGENT_SHARE;
  }

  // No warning: other parts report a member that does not respond.
  return tasks.repeat({ name: "member_space", clock, backoff: intervalMs }, async (signal) =>
    (await freeSpace(signal)) ? RETRY_MS : intervalMs,
  );
}

/** Followers sorted by ID, then the leader. Pure. */
function nextToFree(fullMemberIds: readonly string[], leaderId: string | undefined): string | undefined {
  const [next] = fullMemberIds.toSorted(
    (left, right) => Number(left === leaderId) - Number(right === leaderId) || (left < right ? -1 : 1),
  );
  return next;
}
