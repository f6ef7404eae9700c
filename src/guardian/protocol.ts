/**
 * The protocol between a daemon and its guardian, over a Unix socket.
 *
 * Requests and replies are JSON lines, matched by `id`. The guardian also sends events. A connection begins with
 * `hello`. A request `open-…` turns its connection into a byte stream, without further lines:
 *
 *   open-channel   raw bytes of one of the guest's descriptors, both ways
 *   open-serial    frames down (offset, length, bytes), console input up
 *
 * A guardian outlives daemons, so a newer daemon can meet an older guardian. Fields are only added; for other changes,
 * `protocol` increases.
 */
import { BlixardError, type ErrorCode, errorCodes, unlessThrown } from "#base/errors.ts";
import type { ProcessIdentity } from "#process/identity.ts";
import type { Jail } from "#process/spawn.ts";

export const PROTOCOL_VERSION = 1;
export const MAXIMUM_LINE_BYTES = 256 * 1024;

const ID = /^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$/;
const CHANNEL_NAME = /^[a-z][a-z0-9.-]{0,63}$/;
const MAXIMUM_ARGUMENTS = 512;
const MAXIMUM_CHANNELS = 8;
const MAXIMUM_FILES = 16;
const MAXIMUM_METADATA_BYTES = 32 * 1024;

/** Why the guardian ended the guest, or what it found. Empty if the guest ended by itself. */
export const exitReasons = [
  "",
  "forced",
  "boot_timeout",
  "not_bootable",
  "start_failed",
  "cannot_continue",
  "fenced",
  "guardian_stopped",
  "guardian_lost",
  "host_shutdown",
  "host_rebooted",
] as const;
export type ExitReason = (typeof exitReasons)[number];

/**
 * A guest to start. Descriptors 0 and 1 are the serial console. From 3 on come the channels, and then the opened
 * files.
 */
export interface GuestCommand {
  readonly vmId: string;
  /** Starting the same instance again returns the existing one. */
  readonly instanceId: string;
  /** The first item is an absolute path. */
  readonly argv: readonly string[];
  readonly workingDir: string;
  readonly jail?: Jail | undefined;
  /** Directory of the serial log. It must exist. */
  readonly logDir: string;
  readonly channels: readonly string[];
  /** Asks the guest to shut down, when it is written to a channel. Undefined: the guest is ended without a question. */
  readonly powerOff?: PowerOff | undefined;
  /** Absolute paths of files to open for reading. The guest itself may have no access to them. */
  readonly files: readonly string[];
  /** The VM may start on another node if this one is lost, so the guest is killed at the fencing deadline. */
  readonly fenced: boolean;
  /** Undefined: the guest gets no control group. */
  readonly limits?: GroupLimits | undefined;
  /** Metadata of the daemon, returned unchanged. At most 32 KiB as JSON. */
  readonly metadata: unknown;
}

export interface PowerOff {
  readonly channel: string;
  readonly line: string;
  /** How long the guest may take. Default: as long as the guardian waits. */
  readonly timeoutMs?: number | undefined;
}

/** Limits of a guest's process. */
export interface GroupLimits {
  readonly memoryBytes: number;
  /** The weight ranges from 1 to 10,000. Busy guests share the processors in proportion to it. */
  readonly cpuWeight: number;
  /** The limit is in CPUs. */
  readonly cpuLimit: number | undefined;
  /** Memory of the host that all guests together must leave to others. */
  readonly reservedMemoryBytes: number;
}

export const controllers = ["cpu", "memory"] as const;
export type Controller = (typeof controllers)[number];

/** Which limits a guardian can enforce. */
export interface GroupSupport {
  readonly controllers: readonly Controller[];
  /** Why others are missing. */
  readonly reason: string;
}

/** Where memory was short: in the guest's own control group, or on the host. */
export type MemoryKill = "own_limit" | "host";

export interface GuestExit {
  readonly code: number | undefined;
  readonly signal: string | undefined;
  readonly timeMs: number;
  readonly reason: ExitReason;
  /** The kernel killed it for memory. Only known for guests with a control group. */
  readonly memoryKill?: MemoryKill | undefined;
  /** The tail has at most 4 KiB. */
  readonly stderrTail: string;
  /** Last output on each channel, at most 4 KiB, and on the console (`serial`), at most 8 KiB. */
  readonly channelTails: Readonly<Record<string, string>>;
}

export interface GuestReport {
  readonly vmId: string;
  readonly instanceId: string;
  readonly metadata: unknown;
  readonly startTimeMs: number;
  /** Time of the start, in seconds since the host's boot. */
  readonly startUptimeSeconds: number;
  /** Undefined while the guest is starting, and for guests of an earlier guardian or boot. */
  readonly identity: ProcessIdentity | undefined;
  /** Undefined while the guest runs. Kept until it is acknowledged. */
  readonly exit: GuestExit | undefined;
  /** What a running guest has written to stderr, at most 4 KiB. */
  readonly stderrTail?: string | undefined;
}

export interface HelloReply {
  readonly protocol: number;
  readonly identity: ProcessIdentity;
  /** Guests run in it. See `readNetworkNamespace`. */
  readonly networkNamespace: string;
  readonly groups: GroupSupport;
  /** The guardian's sandbox lets guests use /dev/vhost-net. */
  readonly opensVhostNet: boolean;
}

export interface SerialOpened {
  /** Number of bytes in the serial log so far. Frames continue from there. */
  readonly offset: number;
}

export type GuardianRequest =
  | { readonly op: "hello"; readonly protocol: number }
  | { readonly op: "list" }
  | { readonly op: "spawn"; readonly guest: GuestCommand }
  | { readonly op: "kill"; readonly instanceId: string; readonly graceMs: number; readonly reason: ExitReason }
  | { readonly op: "limit"; readonly instanceId: string; readonly limits: GroupLimits }
  | { readonly op: "acknowledge"; readonly instanceId: string }
  /** Seconds of the host's uptime. Null removes the deadline. */
  | { readonly op: "fence"; readonly deadlineUptimeSeconds: number | null }
  | { readonly op: "open-channel"; readonly instanceId: string; readonly channel: string }
  /** With `instanceId`, input is accepted, and the stream ends with that instance. */
  | {
      readonly op: "open-serial";
      readonly vmId: string;
      readonly logDir: string;
      readonly instanceId: string | undefined;
    }
  /** Refused while guests run, unless `force` is set. */
  | { readonly op: "shutdown"; readonly force: boolean };

export interface GuardianEvent {
  readonly event: "exited" | "stderr";
  readonly guest: GuestReport;
}

export function encodeLine(message: unknown): string {
  return `${JSON.stringify(message)}\n`;
}

/** Parses a request and its ID. @throws BlixardError INVALID_ARGUMENT */
export function parseRequest(line: string): { readonly id: number; readonly request: GuardianRequest } {
  const value = parseObject(line);
  const id = value["id"];
  if (typeof id !== "number" || !Number.isSafeInteger(id)) throw invalid("a request has no id");
  return { id, request: parseOperation(value) };
}

/** Reads only the ID, to reply to a request that is otherwise invalid. */
export function parseRequestId(line: string): number {
  const id = unlessThrown(() => parseObject(line))?.["id"];
  return typeof id === "number" && Number.isSafeInteger(id) ? id : 0;
}

export function parseObject(line: string): Readonly<Record<string, unknown>> {
  let value: unknown;
  try {
    value = JSON.parse(line);
  } catch (cause) {
    throw new BlixardError("INVALID_ARGUMENT", "a line is not JSON", { cause });
  }
  return asObject(value, "a line");
}

function parseOperation(value: Readonly<Record<string, unknown>>): GuardianRequest {
  switch (value["op"]) {
    case "hello":
      return { op: "hello", protocol: asNumber(value["protocol"], "protocol") };
    case "list":
      return { op: "list" };
    case "spawn":
      return { op: "spawn", guest: parseGuestCommand(asObject(value["guest"], "guest")) };
    case "kill":
      return {
        op: "kill",
        instanceId: asId(value["instanceId"], "instanceId"),
        graceMs: asNumber(value["graceMs"], "graceMs"),
        reason: exitReasons.find((reason) => reason === value["reason"]) ?? "forced",
      };
    case "limit":
      return { op: "limit", instanceId: asId(value["instanceId"], "instanceId"), limits: parseLimits(value["limits"]) };
    case "acknowledge":
      return { op: "acknowledge", instanceId: asId(value["instanceId"], "instanceId") };
    case "fence": {
      const deadline = value["deadlineUptimeSeconds"];
      return { op: "fence", deadlineUptimeSeconds: deadline === null ? null : asNumber(deadline, "deadline") };
    }
    case "open-channel":
      return {
        op: "open-channel",
        instanceId: asId(value["instanceId"], "instanceId"),
        channel: asText(value["channel"], "channel"),
      };
    case "open-serial":
      return {
        op: "open-serial",
        vmId: asId(value["vmId"], "vmId"),
        logDir: asAbsolutePath(value["logDir"], "logDir"),
        instanceId: value["instanceId"] === undefined ? undefined : asId(value["instanceId"], "instanceId"),
      };
    case "shutdown":
      return { op: "shutdown", force: value["force"] === true };
    default:
      throw new BlixardError("UNIMPLEMENTED", `this guardian does not support ${JSON.stringify(value["op"])}`);
  }
}

function parseGuestCommand(value: Readonly<Record<string, unknown>>): GuestCommand {
  const metadata = value["metadata"] ?? null;
  if (JSON.stringify(metadata).length > MAXIMUM_METADATA_BYTES) throw invalid("metadata is too large");
  const channels = asList(value["channels"], "channels", MAXIMUM_CHANNELS).map((name) => asText(name, "channels"));
  if (!channels.every((name) => CHANNEL_NAME.test(name))) throw invalid("channels have plain names");
  return {
    vmId: asId(value["vmId"], "vmId"),
    instanceId: asId(value["instanceId"], "instanceId"),
    argv: asCommand(value["argv"], "argv"),
    workingDir: asAbsolutePath(value["workingDir"], "workingDir"),
    jail: value["jail"] === undefined ? undefined : parseJail(asObject(value["jail"], "jail")),
    logDir: asAbsolutePath(value["logDir"], "logDir"),
    channels,
    powerOff: value["powerOff"] === undefined ? undefined : parsePowerOff(asObject(value["powerOff"], "powerOff")),
    files: asList(value["files"], "files", MAXIMUM_FILES).map((path) => asAbsolutePath(path, "files")),
    fenced: value["fenced"] === true,
    limits: value["limits"] === undefined ? undefined : parseLimits(value["limits"]),
    metadata,
  };
}

function parseJail(value: Readonly<Record<string, unknown>>): Jail {
  const wrapper = asCommand(value["wrapper"], "jail.wrapper");
  if (value["sandbox"] === undefined) return { wrapper };
  const { args, filter } = asObject(value["sandbox"], "jail.sandbox");
  const words = asList(args, "jail.sandbox.args", MAXIMUM_ARGUMENTS).map((word) => asText(word, "jail.sandbox.args"));
  return { wrapper, sandbox: { args: words, filter: filter === undefined ? undefined : asText(filter, "filter") } };
}

function parseLimits(limits: unknown): GroupLimits {
  const value = asObject(limits, "limits");
  return {
    memoryBytes: asNumber(value["memoryBytes"], "memoryBytes"),
    cpuWeight: asNumber(value["cpuWeight"], "cpuWeight"),
    cpuLimit: value["cpuLimit"] === undefined ? undefined : asNumber(value["cpuLimit"], "cpuLimit"),
    reservedMemoryBytes: asNumber(value["reservedMemoryBytes"], "reservedMemoryBytes"),
  };
}

function parsePowerOff(value: Readonly<Record<string, unknown>>): GuestCommand["powerOff"] {
  return {
    channel: asText(value["channel"], "powerOff.channel"),
    line: asText(value["line"], "powerOff.line"),
    ...(value["timeoutMs"] !== undefined && { timeoutMs: asNumber(value["timeoutMs"], "powerOff.timeoutMs") }),
  };
}

function invalid(message: string): BlixardError {
  return new BlixardError("INVALID_ARGUMENT", message);
}

function asObject(value: unknown, field: string): Readonly<Record<string, unknown>> {
  if (typeof value !== "object" || value === null || Array.isArray(value)) throw invalid(`${field} is not an object`);
  return value as Readonly<Record<string, unknown>>;
}

function asList(value: unknown, field: string, maximum: number): readonly unknown[] {
  if (!Array.isArray(value) || value.length > maximum) throw invalid(`${field} is not a list of at most ${maximum}`);
  return value;
}

function asNumber(value: unknown, field: string): number {
  if (typeof value !== "number" || !Number.isFinite(value) || value < 0) throw invalid(`${field} is not a number`);
  return value;
}

function asText(value: unknown, field: string): string {
  if (typeof value !== "string" || value.includes("\0")) throw invalid(`${field} is not a string`);
  return value;
}

function asId(value: unknown, field: string): string {
  const text = asText(value, field);
  if (!ID.test(text)) throw invalid(`${field} is not an id`);
  return text;
}

function asAbsolutePath(value: unknown, field: string): string {
  const text = asText(value, field);
  if (!text.startsWith("/")) throw invalid(`${field} is not an absolute path`);
  return text;
}

function asCommand(value: unknown, field: string): readonly string[] {
  const argv = asList(value, field, MAXIMUM_ARGUMENTS).map((argument) => asText(argument, field));
  asAbsolutePath(argv[0], field);
  return argv;
}

/** Converts the error of a reply back. Unknown codes of a newer guardian become INTERNAL. */
export function fromReplyError(value: unknown): BlixardError {
  const error = asObject(value, "error");
  const code = String(error["code"]);
  const known = code in errorCodes ? (code as ErrorCode) : "INTERNAL";
  const hint = error["hint"];
  return new BlixardError(known, String(error["message"]), { hint: typeof hint === "string" ? hint : undefined });
}

// --- Serial frames: offset (8 bytes), length (4 bytes), both big-endian, then the bytes

const FRAME_HEADER_BYTES = 12;
const MAXIMUM_FRAME_BYTES = 1024 * 1024;

export interface SerialFrame {
  /** Offset of the first byte in the VM's whole output. A gap shows how much was skipped. */
  readonly offset: number;
  readonly data: Buffer;
}

export function encodeFrameHeader(offset: number, length: number): Buffer {
  const header = Buffer.allocUnsafe(FRAME_HEADER_BYTES);
  header.writeBigUInt64BE(BigInt(offset));
  header.writeUInt32BE(length, 8);
  return header;
}

/** Splits a stream into frames. @throws BlixardError INTERNAL for a frame that is not valid */
export async function* readFrames(stream: AsyncIterable<Buffer>): AsyncGenerator<SerialFrame> {
  let rest: Buffer = Buffer.alloc(0);
  for await (const chunk of stream) {
    rest = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    while (rest.length >= FRAME_HEADER_BYTES) {
      const length = rest.readUInt32BE(8);
      if (length > MAXIMUM_FRAME_BYTES) throw new BlixardError("INTERNAL", `a serial frame of ${length} bytes`);
      const end = FRAME_HEADER_BYTES + length;
      if (rest.length < end) break;
      yield { offset: Number(rest.readBigUInt64BE()), data: rest.subarray(FRAME_HEADER_BYTES, end) };
      rest = rest.subarray(end);
    }
  }
}
