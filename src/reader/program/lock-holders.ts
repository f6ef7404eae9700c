/** Remembers which connections to the databases of one VM may hold locks, and by which statements. Pure. */
import type { Call } from "#calls/call.ts";
import type { MemoryBudget } from "#calls/memory-budget.ts";
import { followLocks, locksTables, type SeenSession, type Statement } from "#model/calls/held-locks.ts";

interface Holder extends SeenSession {
  readonly serverPort: number;
  readonly bytes: number;
}

/** The decoder does not say when a connection ends, so the oldest holders make room. */
export const MAXIMUM_HOLDERS = 256;
const ENTRY_BYTES = 200;
const NO_LOCKS: readonly Statement[] = [];

export class LockHolders {
  readonly #budget: MemoryBudget;
  /** The key is a connection's owner. The one whose locks have changed last comes last. */
  readonly #holders = new Map<unknown, Holder>();

  constructor(budget: MemoryBudget) {
    this.#budget = budget;
  }

  ended({ connection, shape, outcome }: Call): void {
    if (outcome !== "answered" || (shape.protocol !== "postgresql" && shape.protocol !== "mysql")) return;
    const { owner, client, server } = connection;
    const before = this.#holders.get(owner)?.locks ?? NO_LOCKS;
    const locks = followLocks(before, shape);
    if (locks === before) return;
    this.#forget(owner);
    if (locks.length === 0) return;
    const bytes = locks.reduce((sum, { text }) => sum + text.length, ENTRY_BYTES);
    if (this.#holders.size >= MAXIMUM_HOLDERS || this.#budget.isTight) this.#forgetOldest();
    if (this.#budget.take(bytes))
      this.#holders.set(owner, { address: client.address, port: client.port, locks, serverPort: server.port, bytes });
  }

  /** The newest come first, because a client may use a port again. @param open a message may lock and then go on working */
  list(serverPort: number, open: readonly Call[]): SeenSession[] {
    const running = open.filter(({ connection, shape }) => connection.server.port === serverPort && locksTables(shape));
    return [
      ...running.map(({ connection, shape }) => ({ ...connection.client, locks: [shape] })),
      ...[...this.#holders.values()].filter((holder) => holder.serverPort === serverPort).toReversed(),
    ]
      .slice(0, MAXIMUM_HOLDERS)
      .map(({ address, port, locks }) => ({
        address,
        port,
        locks: locks.map(({ text, target }) => ({ text, target })),
      }));
  }

  close(): void {
    for (const owner of this.#holders.keys()) this.#forget(owner);
  }

  /** PHP opens a connection for each page. Their writes must not displace the backup that has locked the tables. */
  #forgetOldest(): void {
    const [owner] = this.#holders.entries().find(([, { locks }]) => !locks.some(locksTables)) ?? [];
    this.#forget(owner ?? this.#holders.keys().next().value);
  }

  #forget(owner: unknown): void {
    this.#budget.release(this.#holders.get(owner)?.bytes ?? 0);
    this.#holders.delete(owner);
  }
}
