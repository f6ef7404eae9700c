/**
 * The guardian's records of its guests on disk. There is one file per instance, written before the guest starts and
 * again after it has ended, and removed when a daemon has acknowledged the exit. A new guardian learns from them what
 * ran before, under a crashed guardian or before a reboot.
 */
import { readFile, readdir, unlink } from "node:fs/promises";
import { join } from "node:path";
import { unlessMissing } from "#base/system-error.ts";
import { replaceVolatileFile } from "#process/durable-file.ts";
import { matchObject } from "./json-object.ts";
import type { GuestExit } from "./protocol.ts";

export interface GuestRecord {
  readonly vmId: string;
  readonly instanceId: string;
  readonly metadata: unknown;
  readonly startTimeMs: number;
  readonly startUptimeSeconds: number;
  readonly bootId: string;
  readonly exit?: GuestExit | undefined;
}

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
    const record = matchRecord(await readFile(path, "utf8"));
    // A crash of the host may have truncated it.
    if (record === undefined) await unlink(path);
    else records.push({ ...record, exit: exitOf(record, record.bootId !== bootId) });
  }
  return records;
}

function matchRecord(text: string): GuestRecord | undefined {
  const { vmId, instanceId, metadata, startTimeMs, startUptimeSeconds, bootId, exit } = matchObject(text) ?? {};
  if (typeof vmId !== "string" || typeof instanceId !== "string" || typeof bootId !== "string") return undefined;
  if (typeof startTimeMs !== "number" || typeof startUptimeSeconds !== "number") return undefined;
  return { vmId, instanceId, metadata, startTimeMs, startUptimeSeconds, bootId, exit: exit as GuestExit | undefined };
}

function exitOf({ exit }: GuestRecord, hasRebooted: boolean): GuestExit {
  // The guardian was stopped, and has not run again before the next boot.
  if (exit?.reason === "guardian_stopped" && hasRebooted) return { ...exit, reason: "host_shutdown" };
  const reason = hasRebooted ? "host_rebooted" : "guardian_lost";
  return exit ?? { timeMs: Date.now(), reason, stderrTail: "", channelTails: {} };
}
