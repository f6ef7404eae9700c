/**
 * The guardian's records of its guests on disk. There is one file per instance, written before the guest starts and
 * again after it has ended, and removed when a daemon has acknowledged the exit. A new guardian learns from them what
 * ran before, under a crashed guardian or before a reboot.
 */
import { mkdir, readFile, readdir, unlink } from "node:fs/promises";
import { join } from "node:path";
import { unlessMissing } from "#base/system-error.ts";
import { replaceVolatileFile } from "#process/durable-file.ts";
import { type GuestExit, type GuestReport, parseObject } from "./protocol.ts";

export interface GuestRecord {
  readonly vmId: string;
  readonly instanceId: string;
  readonly metadata: unknown;
  readonly startTimeMs: number;
  readonly startUptimeSeconds: number;
  readonly bootId: string;
  readonly exit: GuestExit | undefined;
}

export interface GuestRecords {
  /** @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE */
  write(record: GuestRecord): Promise<void>;
  remove(instanceId: string): Promise<void>;
}

const RECORD_NAME = /^guest-([A-Za-z0-9][A-Za-z0-9_-]{0,63})\.json$/;

export interface LoadOptions {
  readonly stateDir: string;
  readonly bootId: string;
  /** Time for exits that nobody observed, Unix time in ms. */
  readonly nowMs: number;
}

/** Reports of all earlier guests. The caller has made sure that they have ended. */
export async function loadReports(options: LoadOptions): Promise<GuestReport[]> {
  await mkdir(options.stateDir, { recursive: true, mode: 0o700 });
  const reports: GuestReport[] = [];
  for (const name of await readdir(options.stateDir)) {
    if (!RECORD_NAME.test(name)) continue;
    const path = join(options.stateDir, name);
    const record = parseRecord(await readFile(path, "utf8"));
    if (record === undefined) await unlink(path);
    else reports.push(toEndedReport(record, options));
  }
  return reports;
}

function toEndedReport(record: GuestRecord, options: LoadOptions): GuestReport {
  const { vmId, instanceId, metadata, startTimeMs, startUptimeSeconds } = record;
  const unseen: GuestExit = {
    code: undefined,
    signal: undefined,
    timeMs: options.nowMs,
    reason: record.bootId === options.bootId ? "guardian_lost" : "host_rebooted",
    stderrTail: "",
    channelTails: {},
  };
  // The guardian was stopped, and has not run again before the next boot.
  const isShutdown = record.exit?.reason === "guardian_stopped" && record.bootId !== options.bootId;
  const exit = { ...(record.exit ?? unseen), ...(isShutdown && { reason: "host_shutdown" as const }) };
  return { vmId, instanceId, metadata, startTimeMs, startUptimeSeconds, identity: undefined, exit };
}

/** These are our own files, but a crash of the host may have truncated one. Then undefined. */
function parseRecord(text: string): GuestRecord | undefined {
  try {
    const value = parseObject(text) as unknown as GuestRecord;
    const isWhole =
      typeof value.vmId === "string" &&
      typeof value.instanceId === "string" &&
      typeof value.bootId === "string" &&
      typeof value.startTimeMs === "number";
    return isWhole ? value : undefined;
  } catch {
    return undefined;
  }
}

export function createGuestRecords(stateDir: string): GuestRecords {
  const pathOf = (instanceId: string): string => join(stateDir, `guest-${instanceId}.json`);
  return {
    write: (record) => replaceVolatileFile(pathOf(record.instanceId), JSON.stringify(record)),
    remove: (instanceId) => unlessMissing(unlink(pathOf(instanceId))),
  };
}
