/** Counts how much of each pool is free after the steps that are ordered so far. */
import type { Pool } from "./pools.ts";
import type { Wait } from "./step-list.ts";
import type { Transition } from "./steps.ts";

interface Account {
  free: number;
  /** This much of what was freed is only there after `wait`. */
  late: number;
  wait: Wait;
  /** These can still free some. The last one is asked first. */
  givers?: Transition[];
}

export type PoolLedger = ReturnType<typeof createPoolLedger>;

export function createPoolLedger() {
  const accounts = new Map<Pool, Account>();
  const accountOf = (pool: Pool): Account =>
    accounts.getOrInsertComputed(pool, () => ({ free: pool.free, late: 0, wait: undefined }));
  return {
    freeOf: (pool: Pool): number => accountOf(pool).free,
    /** Returns each giver once. @param rank is called only when the pool first runs short, and puts the best giver first */
    nextGiver: (pool: Pool, rank: () => readonly Transition[]): Transition | undefined =>
      (accountOf(pool).givers ??= rank().toReversed()).pop(),
    deposit(pool: Pool, amount: number, wait: Wait): void {
      const account = accountOf(pool);
      account.free += amount;
      if (wait === undefined) return;
      account.late += amount;
      account.wait = wait;
    },
    /** Returns what the taker has to wait for. */
    withdraw(pool: Pool, amount: number): Wait {
      const account = accountOf(pool);
      account.free -= amount;
      return account.free < account.late ? account.wait : undefined;
    },
  };
}
