/**
 * Keeps all that the cluster has told the routers, for a daemon that starts while the store is away. With it, they go on
 * probing the other nodes, and lead the connections of services past those that die.
 *
 * The file exists only while it is up to date. An older state would bring back a rule that a user has removed.
 */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { unlessThrown } from "#base/errors.ts";
import { pause } from "#base/waiting.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import { replaceVolatileFileSync } from "#process/durable-file.ts";
import { readOrEmptySync } from "#process/read-file.ts";
import type { NetworkHost } from "./host/network-tools.ts";
import type { NetworkChange } from "./network-plane.ts";
import { applyChanges } from "./plan/network-state.ts";

export interface LastState {
  /** Call it before the kernel follows the change. */
  follow(change: NetworkChange): void;
  /** Passes on what an earlier daemon has left, unless the cluster answers soon. */
  restoreLater(apply: (state: NetworkChange) => void): void;
  stop(): Promise<void>;
}

export interface LastStateOptions extends Pick<NetworkHost, "directory" | "clock" | "tasks"> {
  /** Another release may have other fields, so it ignores the file. */
  readonly version?: string;
}

/** Certificates have keys, and only the proxy needs them. */
const TABLES = ["networks", "members", "rules", "services", "routes", "peers"] as const;
const RESTORE_AFTER_MS = 3_000;
/** Changes that arrive meanwhile are written together. */
const WRITE_AFTER_MS = 1_000;

export function keepLastState({ directory, clock, tasks, version = "" }: LastStateOptions): LastState {
  const path = join(directory, "last-state.json");
  const tables = new Map(TABLES.map((name) => [name, new Map<string, unknown>()]));
  const wake = createWakeSignal(clock);
  const answered = new AbortController();
  let isOutdated = false;

  function write(): void {
    if (!isOutdated || tables.get("networks")?.size === 0) return;
    const entries = Object.fromEntries(tables.entries().map(([name, values]) => [name, [...values]]));
    replaceVolatileFileSync(path, JSON.stringify({ version, entries }));
    isOutdated = false;
  }

  function read(): NetworkChange | undefined {
    type Stored = { readonly version: string; readonly entries: Record<string, [string, never][]> };
    const stored = unlessThrown(() => JSON.parse(readOrEmptySync(path)) as Stored);
    if (stored?.version !== version) return undefined;
    const tableOf = (name: (typeof TABLES)[number]) => new Map(stored.entries[name]);
    const state = Object.fromEntries(TABLES.map((name) => [name, tableOf(name)]));
    return {
      ...(state as Record<(typeof TABLES)[number], Map<string, never>>),
      certificates: new Map(),
      isComplete: true,
    };
  }

  const task = { name: "networks", subject: "their last state", clock } as const;
  const writing = tasks.repeat({ ...task, wake }, async (signal) => {
    await pause(clock, WRITE_AFTER_MS, signal);
    write();
    return Infinity;
  });

  return {
    follow(change) {
      answered.abort();
      for (const [name, values] of tables) applyChanges(values, change[name], change.isComplete);
      if (!isOutdated) rmSync(path, { force: true });
      isOutdated = true;
      writing.start();
      wake.wake();
    },
    restoreLater(apply) {
      tasks.run(task, async () => {
        const state = (await pause(clock, RESTORE_AFTER_MS, answered.signal)) ? read() : undefined;
        if (state !== undefined) apply(state);
      });
    },
    async stop() {
      answered.abort();
      await writing.stop();
      unlessThrown(write);
    },
  };
}
