/**
 * Requests of a VM's node to the node that has its copy, over a connection between their daemons. They compare disks, send
 * differences and change snapshots. The guest's own writes do not go this way.
 *
 * A message is two lengths of four bytes, JSON, and data. Each request has one answer.
 */
import { once } from "node:events";
import { type Duplex, duplexPair } from "node:stream";
import * as z from "zod/mini";
import type { Clock } from "#base/clock.ts";
import { BlixardError, causeChain, toBlixardError } from "#base/errors.ts";
import { parseJson, parseValue } from "#base/json.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { unlessAborted, withDeadline } from "#base/waiting.ts";
import { type ByteReader, createByteReader } from "#nbd/byte-reader.ts";
import { isIoError } from "#nbd/nbd-client.ts";
import { COPY_CHANNEL, type CopyRoute } from "#runtime/other-hosts.ts";
import { CopyDriveError, driveTroubles } from "../rules/copy-drive.ts";

const MAXIMUM_PART_BYTES = 2 ** 24;
const disk = z.string();
const tag = z.string().check(z.regex(/^\w[\w.-]{0,63}$/));
/** The answer to `windows` grows with the size of a file, and must fit into a message. */
const bytes = z.int().check(z.gte(0), z.lte(2 ** 47));
const range = { offset: bytes, length: bytes.check(z.lte(MAXIMUM_PART_BYTES)) };

const requestSchema = z.union([
  /** Ends all servers, so that nothing earlier is written afterwards. */
  z.object({ kind: z.literal("reset") }),
  z.object({ kind: z.literal("resize"), disk, sizeBytes: bytes }),
  z.object({ kind: z.literal("snapshot"), action: z.enum(["take", "restore", "discard"]), tag, disks: z.array(disk) }),
  /** The data is the record of the snapshots. */
  z.object({ kind: z.literal("record") }),
  /** Makes the incoming file of a volume, unless an interrupted transfer has left one. The answer describes it. */
  z.object({ kind: z.literal("expect"), disk, attempt: z.string(), sizeBytes: bytes }),
  /** That file is complete. It becomes a disk of the copy when the VM has taken the volume. */
  z.object({ kind: z.literal("stage"), disk, attempt: z.optional(z.string()) }),
  /** Replaces the server of a disk. A disk that is smaller than the guest's grows first. */
  z.object({ kind: z.literal("ticket"), disk, sizeBytes: bytes }),
  z.object({ kind: z.literal("windows"), disk }),
  z.object({ kind: z.literal("hash"), disk, ...range, blockBytes: bytes.check(z.gte(512)) }),
  /** The data is that of the ranges which are not zeros. */
  z.object({ kind: z.literal("write"), disk, ranges: z.array(z.object({ ...range, isZero: z.boolean() })) }),
]);
export type SessionRequest = z.output<typeof requestSchema>;

const serverSchema = z.object({ port: z.int(), key: z.string() });
const rangesSchema = z.readonly(z.array(z.object({ offset: bytes, length: bytes })));
export const divergenceSchema = z.object({
  epoch: z.int(),
  suspects: z.readonly(z.array(z.object({ disk, ranges: rangesSchema }))),
});

const answerSchema = z.partial(
  z.object({
    error: z.string(),
    /** The drive is the cause of the error. */
    driveTrouble: z.enum(driveTroubles),
    /** The drive cannot read this range. The answer has no hashes, so all its blocks differ. */
    isUnreadable: z.boolean(),
    disks: z.array(z.object({ name: z.string(), sizeBytes: bytes, tags: z.readonly(z.array(z.string())) })),
    /** The disks began with the data of an idle set that had this baseline. */
    continued: divergenceSchema,
    ticket: z.extend(serverSchema, { lease: serverSchema }),
  }),
);
export type SessionAnswer = z.output<typeof answerSchema> & { readonly data?: Buffer };
export type CopiedDisk = NonNullable<SessionAnswer["disks"]>[number];

/** Requests name the file of a volume so until it is complete. No name of a disk contains a dot. */
export const incomingName = (volume: string): string => `${volume}.incoming`;
/** This server of a copy grants the guest's lease. */
export const LEASE_SERVER = "copy.lease";

export interface CopySession extends Disposable {
  /** One at a time. @throws BlixardError NODE_UNREACHABLE, also if that node refuses; the signal's reason */
  ask(
    request: SessionRequest,
    options?: { data?: Buffer; timeoutMs?: number | undefined },
  ): Promise<Required<Pick<SessionAnswer, "data">> & SessionAnswer>;
  /** Counts the bytes of both directions. */
  readonly transferredBytes: number;
}

const TIMEOUT_MS = 60_000;
const NOTHING: Buffer = Buffer.alloc(0);

/** It connects with its first request. Requests about the file of a detached volume have no epoch and no attempt. */
export function openCopySession(
  { connect, epoch }: Pick<CopyRoute, "connect"> & { readonly epoch?: number },
  clock: Clock,
  signal: AbortSignal,
): CopySession {
  let opening: Promise<{ stream: Duplex; reader: ByteReader }> | undefined;
  let transferredBytes = 0;
  function close(): void {
    opening?.then(({ stream }) => stream.destroy()).catch(() => undefined);
  }

  async function exchange(request: SessionRequest, data: Buffer) {
    opening ??= connect(COPY_CHANNEL).then((stream) => ({ stream, reader: createByteReader(stream) }));
    const { stream, reader } = await opening;
    transferredBytes += writeMessage(stream, { epoch, request }, data);
    const message = await readMessage(reader);
    transferredBytes += message.text.length + message.data.length;
    const answer = parseJson(answerSchema, message.text, unreadable);
    if (answer.driveTrouble !== undefined) throw new CopyDriveError(answer.driveTrouble, answer.error);
    if (answer.error !== undefined) throw new Error(answer.error);
    return { ...answer, data: message.data };
  }

  return {
    async ask(request, { data = NOTHING, timeoutMs = TIMEOUT_MS } = {}) {
      try {
        signal.throwIfAborted();
        return await withDeadline(clock, timeoutMs, signal, (over) => unlessAborted(exchange(request, data), over));
      } catch (cause) {
        close();
        signal.throwIfAborted();
        throw new BlixardError("NODE_UNREACHABLE", "a request to the node of the copy failed", { cause });
      }
    },
    get transferredBytes() {
      return transferredBytes;
    },
    [Symbol.dispose]: close,
  };
}

/** Answers requests until the connection ends. @throws why it has ended */
export async function serveCopySession(
  stream: Duplex,
  answer: (epoch: number | undefined, request: SessionRequest, data: Buffer) => Promise<SessionAnswer | void>,
): Promise<void> {
  const reader = createByteReader(stream);
  const envelope = z.object({ epoch: z.optional(z.int()), request: z.unknown() });
  const closed = new AbortController();
  stream.once("close", () => closed.abort());
  for (;;) {
    const { text, data } = await readMessage(reader);
    const { epoch, request } = parseJson(envelope, text, unreadable);
    const result = await answer(epoch, parseValue(requestSchema, request, unreadable), data).catch(
      (error: unknown): SessionAnswer => ({ error: causeChain(error).join(": "), ...driveTroubleOf(error) }),
    );
    writeMessage(stream, { ...result, data: undefined }, result?.data ?? NOTHING);
    // Otherwise, a node that reads no answers could fill this one's memory with them.
    if (stream.writableNeedDrain) await once(stream, "drain", { signal: closed.signal });
  }
}

function driveTroubleOf(error: unknown): Pick<SessionAnswer, "driveTrouble"> {
  const { code } = toBlixardError(error);
  const systemCode = systemCodeOf(error) ?? "";
  if (code === "DISK_FULL" || systemCode === "ENOSPC") return { driveTrouble: "full" };
  const isFailing = isIoError(error) || code === "DATA_DIRECTORY_UNUSABLE" || ["EIO", "EROFS"].includes(systemCode);
  return isFailing ? { driveTrouble: "failing" } : {};
}

/** Each end closes with the other. */
export function connectedPair(): [Duplex, Duplex] {
  const [far, near] = duplexPair();
  far.on("error", () => undefined).once("close", () => near.destroy());
  near.once("close", () => far.destroy());
  return [far, near];
}

function writeMessage(stream: Duplex, value: unknown, data: Buffer): number {
  const text = Buffer.from(JSON.stringify(value));
  const lengths = Buffer.alloc(8);
  lengths.writeUInt32BE(text.length);
  lengths.writeUInt32BE(data.length, 4);
  stream.write(Buffer.concat([lengths, text, data]));
  return lengths.length + text.length + data.length;
}

async function readMessage(reader: ByteReader): Promise<{ readonly text: string; readonly data: Buffer }> {
  const lengths = await reader.read(8);
  const textBytes = lengths.readUInt32BE();
  const dataBytes = lengths.readUInt32BE(4);
  if (Math.max(textBytes, dataBytes) > MAXIMUM_PART_BYTES) throw unreadable("it is too long");
  return { text: (await reader.read(textBytes)).toString(), data: await reader.read(dataBytes) };
}

function unreadable(problem: string): BlixardError {
  return new BlixardError("INVALID_ARGUMENT", `a message about a copy of disks cannot be read: ${problem}`);
}
