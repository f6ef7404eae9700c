/**
 * The protocol between a daemon and its guardian, over a Unix socket.
 *
 * Requests and replies are JSON lines, matched by `id`. The guardian also sends events. A connection begins with
 * `hello`. A request `open-…` turns its connection into a byte stream, without further lines:
 *
 *   open-channel   raw bytes of one of the guest's descriptors, both ways
 *   open-serial    frames down (offset, length, bytes), console input up
 *   open-renewals  deadlines of one guest up, each a line with the uptime in ms
 *
 * A guardian outlives daemons, so a newer daemon can meet an older guardian. Fields are only added, and
 * `model/cluster/rolling-upgrade.ts` says what the guardian of the previous release lacks.
 */
import { BlixardError, type ErrorCode, errorCodes } from "#base/errors.ts";
import type { ProcessIdentity } from "#process/identity.ts";
import type { Jail } from "#process/spawn.ts";
import { matchObject } from "./json-object.ts";
import type { GuestFreeze, GuestLease, NodeLease } from "#model/cluster/guest-lease.ts";
import type { SecretValues } from "#model/secret/vm-secrets.ts";

export const PROTOCOL_VERSION = 2;
/** A request to start a guest contains its secrets, and the lease of a witness lists up to 10,000 nodes. */
export const MAXIMUM_LINE_BYTES = 2 * 1024 * 1024;

/** The guardian ended a guest, or found it ended, for one of these reasons. Empty means that it ended by itself. */
export const exitReasons = [
  "",
  "forced",
  "boot_timeout",
  "liveness_failed",
  "not_bootable",
  "start_failed",
  "cannot_continue",
  "secrets_refused",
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
  /** The limit of that log. Default: 16 MiB. */
  readonly logBytes?: number | undefined;
  readonly channels: readonly string[];
  /** Asks the guest to shut down, when it is written to a channel. Undefined: the guest is ended without a question. */
  readonly powerOff?: PowerOff | undefined;
  /** Absolute paths of files to open for reading. The guest itself may have no access to them. */
  readonly files: readonly string[];
  /** The VM may start on another node, so the request `end-fenced` ends the guest. */
  readonly fenced: boolean;
  /** The guardian freezes the guest when this ends. Default: none. */
  readonly lease?: GuestLease | undefined;
  /** Undefined: the guest gets no control group. */
  readonly limits?: GroupLimits | undefined;
  /** The guardian hides them in the guest's output, and keeps them in its memory for the next daemon. */
  readonly secrets?: EncodedSecrets | undefined;
  /** The guardian hides these words only where they stand as a password. */
  readonly hiddenWords?: readonly string[] | undefined;
  /** Metadata of the daemon, returned unchanged. At most 32 KiB as JSON. */
  readonly metadata: unknown;
}

/** The values are in Base64. */
export type EncodedSecrets = Readonly<Record<string, string>>;

export function encodeSecrets(values: SecretValues): EncodedSecrets {
  return Object.fromEntries(
    Object.entries(values).map(([target, value]) => [target, Buffer.from(value).toString("base64")]),
  );
}

export function decodeSecrets(encoded: EncodedSecrets): SecretValues {
  return Object.fromEntries(Object.entries(encoded).map(([target, text]) => [target, Buffer.from(text, "base64")]));
}

export interface PowerOff {
  readonly channel: string;
  readonly line: string;
  /** The guest has this long to power off. Default: as long as the guardian waits. */
  readonly timeoutMs?: number | undefined;
}

/** Limits of a guest's process. */
export interface GroupLimits {
  readonly memoryBytes: number;
  /** The weight ranges from 1 to 10,000. Busy guests share the processors in proportion to it. */
  readonly cpuWeight: number;
  /** The limit is in CPUs. */
  readonly cpuLimit?: number | undefined;
  /** Memory of the host that all guests together must leave to others. */
  readonly reservedMemoryBytes: number;
}

export type GuardianRequest =
  | { readonly op: "hello"; readonly protocol: number }
  | { readonly op: "list" }
  | { readonly op: "take-lost-bytes" }
  | { readonly op: "spawn"; readonly guest: GuestCommand }
  | { readonly op: "kill"; readonly instanceId: string; readonly graceMs: number; readonly reason: ExitReason }
  | { readonly op: "limit"; readonly instanceId: string; readonly limits: GroupLimits }
  | { readonly op: "acknowledge"; readonly instanceId: string }
  | { readonly op: "read-secrets"; readonly instanceId: string }
  | ({ readonly op: "set-output"; readonly instanceId: string } & OutputRules)
  | { readonly op: "set-node-lease"; readonly lease: NodeLease }
  | { readonly op: "set-lease"; readonly instanceId: string; readonly lease: GuestLease }
  | { readonly op: "thaw"; readonly instanceId: string; readonly askedUptimeMs: number }
  | { readonly op: "end-fenced" }
  | { readonly op: "read-silence"; readonly nodeId: string; readonly refuses: boolean }
  | ({ readonly op: "write-records" } & LogRecords)
  | { readonly op: "open-renewals"; readonly instanceId: string }
  | { readonly op: "open-channel"; readonly instanceId: string; readonly channel: string }
  /** Follows the log. With `instanceId`, it is a console: it gets plain output, accepts input, and ends with the instance. */
  | {
      readonly op: "open-serial";
      readonly vmId: string;
      readonly logDir: string;
      readonly instanceId?: string | undefined;
    }
  /** Refused while guests run, unless `force` is set. */
  | { readonly op: "shutdown"; readonly force: boolean };

/** A running guest gets other programs. The secrets replace those that the guardian keeps, but all stay hidden. */
export interface OutputRules extends Pick<GuestCommand, "secrets" | "hiddenWords"> {
  readonly diversions: readonly Diversion[];
}

/** The lines of this program go to the log of another VM. */
export interface Diversion extends Pick<GuestCommand, "vmId" | "logDir" | "logBytes"> {
  readonly program: string;
}

/** OTLP log records for the log of a running guest. */
export interface LogRecords {
  readonly vmId: string;
  readonly logDir: string;
  readonly records: readonly string[];
}

export const controllers = ["cpu", "memory"] as const;
export type Controller = (typeof controllers)[number];

/** Lists the controllers with which a guardian can enforce limits. */
export interface GroupSupport {
  readonly controllers: readonly Controller[];
  /** Explains why other controllers are missing. */
  readonly reason: string;
}

/** Memory was short either in the guest's own control group, or on the host. */
export type MemoryKill = "own_limit" | "host";

export interface GuestExit {
  readonly code?: number | undefined;
  readonly signal?: string | undefined;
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
  /** Holds at most the last 4 KiB that a running guest has written to stderr. */
  readonly stderrTail?: string | undefined;
  readonly freeze?: GuestFreeze | undefined;
}

export interface HelloReply {
  readonly protocol: number;
  readonly identity: ProcessIdentity;
  /** Guests run in it. See `readNetworkNamespace`. */
  readonly networkNamespace: string;
  readonly groups: GroupSupport;
  /** The guardian's sandbox lets guests use /dev/vhost-net. */
  readonly opensVhostNet: boolean;
  /** The public key with which it signs the packets of leases. Absent: it cannot sign. */
  readonly leaseKey?: string | undefined;
  /** Only `rolling-upgrade.ts` reads it. */
  readonly featureLevel?: number | undefined;
  /** Absent: it is of release 0.1.0, which has the same `protocol`. */
  readonly freezesGuests?: boolean;
}

/** A reply has the ID of its request. An event has a guest. */
export interface GuardianMessage {
  readonly id?: number;
  readonly result?: unknown;
  readonly error?: { readonly code: string; readonly message: string; readonly hint?: string | undefined };
  readonly event?: "exited" | "stderr" | "freeze";
  readonly guest?: GuestReport;
}

export function encodeLine(message: GuardianMessage | GuardianRequest): string {
  return `${JSON.stringify(message)}\n`;
}

/** The daemon trusts its guardian, so it does not check the fields. @throws BlixardError INVALID_ARGUMENT */
export function parseMessage(line: string): GuardianMessage {
  const message = matchObject(line);
  if (message === undefined) throw new BlixardError("INVALID_ARGUMENT", "a line of the guardian is not a JSON object");
  return message;
}

/** @throws the error of the reply. Unknown codes of a newer guardian become INTERNAL */
export function resultOf({ result, error }: GuardianMessage): unknown {
  if (error === undefined) return result;
  const code = error.code in errorCodes ? (error.code as ErrorCode) : "INTERNAL";
  throw new BlixardError(code, error.message, { hint: error.hint });
}

// --- Serial frames: offset (8 bytes), length (4 bytes), both big-endian, then the bytes

const FRAME_HEADER_BYTES = 12;
const MAXIMUM_FRAME_BYTES = 1024 * 1024;

export interface SerialFrame {
  /** Offset of the first byte in the VM's log, or in the output to consoles. A gap shows how much was skipped. */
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
