/**
 * The guardian's records of its guests on disk. There is one file per instance, written before the guest starts and
 * again after it has ended, and removed when a daemon has acknowledged the exit. A new guardian learns from them what
 * ran before, under a crashed guardian or before a reboot.
 */
import { readFile, readdir, unlink } from "node:fs/promises";
import { join } from "node:path";
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { unlessMissing } from "#base/system-error.ts";
import { replaceVolatileFile } from "#process/durable-file.ts";
import type { GuestExit } from "./protocol.ts";

const recordSchema = z.object({
  vmId: z.string(),
  instanceId: z.string(),
  metadata: z.unknown(),
  startTimeMs: z.number(),
  startUptimeSeconds: z.number(),
  bootId: z.string(),
  exit: z.optional(z.custom<GuestExit>()),
});

export type GuestRecord = Readonly<z.output<typeof recordSchema>>;

const RECORD_NAME = /^guest-[\w-]+\.json$/;

/** @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE */
export function writeRecord(stateDir: string, record: GuestRecord): Promise<void> {
  return replaceVolatileFile(join(stateDir, `guest-${record.instanceId}.json`), JSON.stringify(record));
}

export function removeRecord(stateDir: string, instanceId: string): Promise<void> {
  return unlessMissing(unlink(join(stateDir, `guest-${instanceId}.json`)));
}

/** Returns all earlier guests with their exits. The caller has made sure that they have ended. */
export async function loadRecords(stateDir: string, bootId: string): Promise<GuestRecord[]> {
  const records: GuestRecord[] = [];
  for (const name of await readdir(stateDir)) {
    if (!RECORD_NAME.test(name)) continue;
    const path = join(stateDir, name);
    const record = matchJson(recordSchema, await readFile(path, "utf8"));
    // A crash of the host may have truncated it.
    if (record === undefined) await unlink(path);
    else records.push({ ...record, exit: exitOf(record, record.bootId !== bootId) });
  }
  return records;
}

function exitOf({ exit }: GuestRecord, hasRebooted: boolean): GuestExit {
  // The guardian was stopped, and has not run again before the next boot.
  if (exit?.reason === "guardian_stopped" && hasRebooted) return { ...exit, reason: "host_shutdown" };
  const reason = hasRebooted ? "host_rebooted" : "guardian_lost";
  return exit ?? { timeMs: Date.now(), reason, stderrTail: "", channelTails: {} };
}
