/** Identifies a process by PID, start time and boot ID. A PID alone is not sufficient, because PIDs are reused. */
import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { unlessThrown } from "#base/errors.ts";

export interface ProcessIdentity {
  readonly pid: number;
  /** Clock ticks between the host's boot and the start of the process: field 22 of /proc/PID/stat, see proc(5). */
  readonly startTicks: number;
  /** /proc/sys/kernel/random/boot_id. */
  readonly bootId: string;
}

export function readBootId(): string {
  return readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
}

/**
 * Identifies the network namespace of this process. To learn another one's, ask it: without its capabilities, the kernel
 * refuses to read the link of another process, even to root.
 */
export function readNetworkNamespace(): string {
  return readlinkSync("/proc/self/ns/net");
}

/** Seconds since the host's boot, including suspension. */
export function readUptimeSeconds(uptimePath = "/proc/uptime"): number {
  return Number.parseFloat(readFileSync(uptimePath, "utf8"));
}

/** Identity of an existing process, even of a zombie. Undefined if it does not exist. */
export function readIdentity(pid: number): ProcessIdentity | undefined {
  const stat = readProcessStat(pid);
  return stat === undefined ? undefined : { pid, startTicks: stat.startTicks, bootId: readBootId() };
}

/** Returns whether exactly this process still runs. A zombie does not count, because it holds no resources. */
export function isAlive(identity: ProcessIdentity): boolean {
  const stat = readProcessStat(identity.pid);
  if (stat === undefined || stat.state === "Z" || stat.state === "X") return false;
  return stat.startTicks === identity.startTicks && readBootId() === identity.bootId;
}

/** A child of a process with one thread. Undefined if it has none. */
export function readFirstChild(pid: number): ProcessIdentity | undefined {
  let candidates: readonly string[];
  try {
    candidates = readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").split(" ");
  } catch {
    // The process has ended, or the kernel was built without CONFIG_PROC_CHILDREN.
    candidates = readdirSync("/proc");
  }
  const child = candidates.map(Number).find((candidate) => readProcessStat(candidate)?.parentPid === pid);
  return child === undefined ? undefined : readIdentity(child);
}

export function isSameProcess(one: ProcessIdentity, other: ProcessIdentity): boolean {
  return one.pid === other.pid && one.startTicks === other.startTicks && one.bootId === other.bootId;
}

export interface ProcessStat {
  /** One letter; see proc(5). */
  readonly state: string;
  readonly parentPid: number;
  readonly sessionId: number;
  readonly userTicks: number;
  readonly systemTicks: number;
  readonly startTicks: number;
  readonly residentPages: number;
}

/** Content of /proc/PID/stat. Undefined if the process does not exist. */
export function readProcessStat(pid: number): ProcessStat | undefined {
  return unlessThrown(() => parseProcessStat(readFileSync(`/proc/${pid}/stat`, "utf8")));
}

/** The second field is the program's name in parentheses, which may itself contain parentheses and spaces. */
export function parseProcessStat(text: string): ProcessStat | undefined {
  const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
  const number = (fieldNumber: number): number => Number(fields[fieldNumber - 3]);
  const state = fields[0];
  const startTicks = number(22);
  if (state === undefined || state === "" || !Number.isInteger(startTicks)) return undefined;
  return {
    state,
    parentPid: number(4),
    sessionId: number(6),
    userTicks: number(14),
    systemTicks: number(15),
    startTicks,
    residentPages: number(24),
  };
}
