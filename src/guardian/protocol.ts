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
import * as z from "zod/mini";
import { BlixardError, type ErrorCode, errorCodes } from "#base/errors.ts";
import { matchJson, parseJson, parseValue } from "#base/json.ts";
import type { ProcessIdentity } from "#process/identity.ts";

export const PROTOCOL_VERSION = 1;
export const MAXIMUM_LINE_BYTES = 256 * 1024;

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

const amount = z.number().check(z.gte(0));
const text = z.string().check(z.regex(/^[^\0]*$/));
const id = z.string().check(z.regex(/^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$/));
const channelName = z.string().check(z.regex(/^[a-z][a-z0-9.-]{0,63}$/));
const absolutePath = text.check(z.startsWith("/"));
const listOf = (item: z.ZodMiniString, maximum: number) => z.readonly(z.array(item).check(z.maxLength(maximum)));
const words = listOf(text, MAXIMUM_ARGUMENTS);
const commandLine = words.check(z.refine(([program = ""]) => program.startsWith("/")));

/** A guest must also end for a reason that only a newer daemon knows. */
const exitReason = z.transform((value) => exitReasons.find((reason) => reason === value) ?? "forced");

const limitsSchema = z.object({
  memoryBytes: amount,
  /** The weight ranges from 1 to 10,000. Busy guests share the processors in proportion to it. */
  cpuWeight: amount,
  /** The limit is in CPUs. */
  cpuLimit: z.optional(amount),
  /** Memory of the host that all guests together must leave to others. */
  reservedMemoryBytes: amount,
});

const powerOffSchema = z.object({
  channel: text,
  line: text,
  /** How long the guest may take. Default: as long as the guardian waits. */
  timeoutMs: z.optional(amount),
});

const sandboxSchema = z.object({ args: words, filter: z.optional(text) });

/** Descriptors 0 and 1 of a guest are its serial console. From 3 on come the channels, and then the opened files. */
const commandSchema = z.object({
  vmId: id,
  /** Starting the same instance again returns the existing one. */
  instanceId: id,
  argv: commandLine,
  workingDir: absolutePath,
  jail: z.optional(z.object({ wrapper: commandLine, sandbox: z.optional(sandboxSchema) })),
  /** Directory of the serial log. It must exist. */
  logDir: absolutePath,
  channels: listOf(channelName, MAXIMUM_CHANNELS),
  /** Asks the guest to shut down, when it is written to a channel. Undefined: the guest is ended without a question. */
  powerOff: z.optional(powerOffSchema),
  /** The guardian opens them for reading. The guest itself may have no access to them. */
  files: listOf(absolutePath, MAXIMUM_FILES),
  /** The VM may start on another node if this one is lost, so the guest is killed at the fencing deadline. */
  fenced: z.boolean(),
  /** Undefined: the guest gets no control group. */
  limits: z.optional(limitsSchema),
  /** The daemon gets this back unchanged. */
  metadata: z.unknown().check(z.refine((value) => JSON.stringify(value ?? null).length <= MAXIMUM_METADATA_BYTES)),
});

const operations = [
  z.object({ op: z.literal("hello"), protocol: amount }),
  z.object({ op: z.literal("list") }),
  z.object({ op: z.literal("spawn"), guest: commandSchema }),
  z.object({ op: z.literal("kill"), instanceId: id, graceMs: amount, reason: exitReason }),
  z.object({ op: z.literal("limit"), instanceId: id, limits: limitsSchema }),
  z.object({ op: z.literal("acknowledge"), instanceId: id }),
  // Null removes the deadline.
  z.object({ op: z.literal("fence"), deadlineUptimeSeconds: z.nullable(amount) }),
  z.object({ op: z.literal("open-channel"), instanceId: id, channel: text }),
  // With `instanceId`, input is accepted, and the stream ends with that instance.
  z.object({ op: z.literal("open-serial"), vmId: id, logDir: absolutePath, instanceId: z.optional(id) }),
  // The guardian refuses this while guests run, unless `force` is set.
  z.object({ op: z.literal("shutdown"), force: z.boolean() }),
] as const;

export type GroupLimits = Readonly<z.output<typeof limitsSchema>>;
export type PowerOff = Readonly<z.output<typeof powerOffSchema>>;
export type GuestCommand = Readonly<z.output<typeof commandSchema>>;
export type GuardianRequest = Readonly<z.output<(typeof operations)[number]>>;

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

/** A reply has the ID of its request. An event has a guest. */
const messageSchema = z.partial(
  z.object({
    id: z.int(),
    result: z.unknown(),
    error: z.object({ code: z.string(), message: z.string(), hint: z.optional(z.string()) }),
    event: z.string(),
    guest: z.custom<GuestReport>(),
  }),
);

export type GuardianMessage = z.output<typeof messageSchema>;

export function encodeLine(message: GuardianMessage | GuardianRequest): string {
  return `${JSON.stringify(message)}\n`;
}

const envelopeSchema = z.looseObject({ id: z.int() });

/** @throws BlixardError INVALID_ARGUMENT, UNIMPLEMENTED */
export function parseRequest(line: string): { readonly id: number; readonly request: GuardianRequest } {
  const value = parseJson(envelopeSchema, line, invalidLine);
  const schema = operations.find(({ shape }) => shape.op.safeParse(value["op"]).success);
  if (schema !== undefined) return { id: value.id, request: parseValue(schema, value, invalidLine) };
  throw new BlixardError("UNIMPLEMENTED", `this guardian does not support ${JSON.stringify(value["op"])}`);
}

/** Reads only the ID, to reply to a request that is otherwise invalid. */
export function parseRequestId(line: string): number {
  return matchJson(envelopeSchema, line)?.id ?? 0;
}

/** @throws BlixardError INVALID_ARGUMENT */
export function parseMessage(line: string): GuardianMessage {
  return parseJson(messageSchema, line, invalidLine);
}

/** @throws the error of the reply. Unknown codes of a newer guardian become INTERNAL */
export function resultOf({ result, error }: GuardianMessage): unknown {
  if (error === undefined) return result;
  const code = error.code in errorCodes ? (error.code as ErrorCode) : "INTERNAL";
  throw new BlixardError(code, error.message, { hint: error.hint });
}

function invalidLine(problem: string): BlixardError {
  return new BlixardError("INVALID_ARGUMENT", `a line of the guardian's protocol cannot be read: ${problem}`);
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
