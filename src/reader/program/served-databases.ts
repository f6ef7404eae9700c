/** Notices that a database in one VM is used, and that a call to it takes long. The daemon then asks it why. Pure. */
import type { MemoryBudget } from "#calls/memory-budget.ts";
import type { DatabaseNotice } from "#model/calls/held-locks.ts";
import type { GuestCall } from "./connections.ts";
import { LockHolders } from "./lock-holders.ts";

const WAITING_MS = 1_000;
const IN_USE_INTERVAL_MS = 10_000;
/** A guest could speak the protocol of a database on every port. */
const MAXIMUM_PORTS = 8;

interface ServedDatabase {
  readonly system: DatabaseNotice["system"];
  isUsed: boolean;
  noticedAtMs: number;
}

export class ServedDatabases {
  /** A call has its place in this list as its note, because a set would cost too much for each call. */
  readonly #open: GuestCall[] = [];
  readonly #byPort = new Map<number, ServedDatabase>();
  readonly #holders: LockHolders;

  constructor(budget: MemoryBudget) {
    this.#holders = new LockHolders(budget);
  }

  began(call: GuestCall): void {
    const { system, server } = call.connection;
    if (system === undefined) return;
    call.note = this.#open.push(call) - 1;
    const known = this.#byPort.get(server.port);
    if (known?.system === system) known.isUsed = true;
    else if (known !== undefined || this.#byPort.size < MAXIMUM_PORTS) {
      this.#byPort.set(server.port, { system, isUsed: true, noticedAtMs: -Infinity });
    }
  }

  /** Call it also for a call that was dropped. */
  ended(call: GuestCall): void {
    if (typeof call.note !== "number") return;
    this.#holders.ended(call);
    const last = this.#open.pop();
    if (last === undefined || last === call) return;
    this.#open[call.note] = last;
    last.note = call.note;
  }

  takeNotices(nowMs: number): readonly Omit<DatabaseNotice, "vmId">[] {
    const waiting = this.#open.filter(({ startMs, isBlocking }) => !isBlocking && nowMs - startMs >= WAITING_MS);
    // The last entry of each port stays, which is its youngest call.
    const ages = new Map(
      waiting
        .toSorted((one, other) => one.startMs - other.startMs)
        .map((call) => [call.connection.server.port, nowMs - call.startMs]),
    );
    return [...this.#byPort].flatMap(([port, database]) => {
      const isWaiting = ages.has(port);
      const isDue = nowMs - database.noticedAtMs >= (isWaiting ? WAITING_MS : IN_USE_INTERVAL_MS);
      if (!isDue || !(isWaiting || database.isUsed)) return [];
      Object.assign(database, { isUsed: false, noticedAtMs: nowMs });
      const sessions = isWaiting ? this.#holders.list(port, this.#open) : undefined;
      return { system: database.system, port, waitedMs: ages.get(port), sessions };
    });
  }

  close(): void {
    this.#holders.close();
  }
}
