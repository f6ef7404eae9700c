/**
 * Removes overwritten and deleted values from the files of this node's member. Compaction and defragmentation do that for
 * the database. The write-ahead log has them too, and etcd has no call that shortens it: it deletes a file of the log only
 * when that is full, and older than a snapshot. So requests without effect fill the file, and cause a snapshot.
 */
import { readdir, readFile } from "node:fs/promises";
import type { Clock } from "#base/clock.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError } from "#base/errors.ts";
import { unlessMissing } from "#base/system-error.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import type { KeyValueStore } from "../../kv/key-value-store.ts";
import { plainRecordsKey } from "../../kv/keys.ts";
import type { EtcdMaintenance } from "../client/etcd-maintenance.ts";
import { ENTRIES_PER_SNAPSHOT } from "./etcd-arguments.ts";
import { memberPathsIn } from "./member-files.ts";
import type { TakeTurn } from "./member-turn.ts";

export interface MemberHistory {
  /** Returns the revision up to which the files are known to have no history. */
  erasedRevision(): Promise<bigint>;
  /**
   * Resolves with false if the cluster cannot spare the member now.
   * @param revision of a write that has happened. @throws BlixardError STORE_*
   */
  erase(revision: bigint, signal: AbortSignal): Promise<boolean>;
}

export interface MemberHistoryOptions {
  readonly dataDir: string;
  /** It uses only this member. */
  readonly store: Pick<KeyValueStore, "transact">;
  readonly maintenance: Pick<EtcdMaintenance, "recoverSpace">;
  readonly takeTurn: TakeTurn;
  /** Transfers leadership to another member, if this one has it. */
  readonly handOverLeadership: (signal: AbortSignal) => Promise<unknown>;
  readonly clock: Clock;
}

/** Larger requests would hold up heartbeats on a slow link. */
const FILLER_BYTES = 256 * 1024;
/** A file has 64 MB. */
const MAXIMUM_FILLERS = 512;
const CONCURRENT_REQUESTS = 16;
/** etcd looks for files to delete every 30 s. */
const PURGE = { pollMs: 1_000, timeoutMs: 120_000 };

export function createMemberHistory(options: MemberHistoryOptions): MemberHistory {
  const { store, maintenance, clock } = options;
  const paths = memberPathsIn(options.dataDir);
  const listLog = async (): Promise<readonly string[]> =>
    (await readdir(paths.writeAheadLog)).filter((name) => name.endsWith(".wal")).toSorted();

  /** The log gets the whole request, and the database nothing, because the comparison fails. */
  async function fill(sizeBytes: number, signal: AbortSignal): Promise<void> {
    const compare = [{ kind: "modRevision", key: plainRecordsKey, equals: -1n }] as const;
    const success = [{ kind: "put", key: plainRecordsKey, value: new Uint8Array(sizeBytes) }] as const;
    await store.transact({ compare, success }, { signal });
  }

  async function replaceLog(signal: AbortSignal): Promise<void> {
    const present = (await listLog()).at(-1) ?? "";
    for (let count = 0; count < MAXIMUM_FILLERS && (await listLog()).at(-1) === present; count++)
      await fill(FILLER_BYTES, signal);
    const entries = Array.from({ length: ENTRIES_PER_SNAPSHOT + CONCURRENT_REQUESTS }, () => 0);
    await forEachConcurrently(entries, CONCURRENT_REQUESTS, (sizeBytes) => fill(sizeBytes, signal));
    const untilMs = clock.monotonicMs() + PURGE.timeoutMs;
    while ((await listLog()).includes(present)) {
      if (clock.monotonicMs() > untilMs) throw new BlixardError("STORE_UNAVAILABLE", `etcd keeps ${present}`);
      await clock.delay(PURGE.pollMs, signal);
    }
  }

  return {
    async erasedRevision() {
      const text = (await unlessMissing(readFile(paths.erased, "utf8"))) ?? "";
      return /^\d+$/.test(text) ? BigInt(text) : 0n;
    },
    async erase(revision, signal) {
      const defragment = async (): Promise<void> => {
        await options.handOverLeadership(signal);
        await maintenance.recoverSpace([], signal);
      };
      if (!(await options.takeTurn(defragment, signal))) return false;
      await replaceLog(signal);
      await replaceDurableFile(paths.erased, String(revision));
      return true;
    },
  };
}
