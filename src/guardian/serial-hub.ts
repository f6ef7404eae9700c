/**
 * Serial console of one VM. Consoles get its output at once. The size-limited log gets it as frames with times, and so
 * do the log's followers. The guest only waits for the log. A reader that is too slow misses bytes, which its offsets show.
 */
import type { Socket } from "node:net";
import type { Writable } from "node:stream";
import { BlixardError } from "#base/errors.ts";
import { createSetBackMarker, encodeRecords, findLatestTimeMs } from "#model/log/log-frames.ts";
import type { ConsoleOutput } from "./console-output.ts";
import { forwardInput } from "./guest-channel.ts";
import { createLineWriter } from "./line-writer.ts";
import { encodeFrameHeader } from "./protocol.ts";
import { openSerialLog, readFramesBackwards, serialLogLimits, serialLogLimitsOf } from "./serial-log.ts";

export interface AttachedConsole {
  /** Resolves when all output is in the log and the guest's followers were closed. */
  readonly drained: Promise<void>;
  /** The last output of this guest, at most 8 KiB: enough for a panic with its stack trace. */
  tail(): string;
  /** The guest has ended: no more input, and remaining output is only awaited for a short time. */
  detach(): void;
}

export interface SerialHub {
  /** Number of bytes in the log so far. */
  readonly endOffset: number;
  /** Undefined: the default. */
  setCapacity(bytes: number | undefined): void;
  /** Connects a guest's console. */
  attachGuest(instanceId: string, output: ConsoleOutput, input: Writable): AttachedConsole;
  /** Adds OTLP records to the log. @throws BlixardError GUEST_CHANNEL_UNAVAILABLE if no guest runs */
  writeRecords(records: readonly string[]): Promise<void>;
  /** Sends the log to the socket until it closes. With an instance, the socket is its console, and ends with it. */
  follow(socket: Socket, instanceId: string | undefined): void;
}

// Maximum buffer per follower. Above it, bytes are skipped.
const FOLLOWER_QUEUE_BYTES = 1024 * 1024;
const LAST_OUTPUT_WAIT_MS = 2_000;
const TAIL_BYTES = 8 * 1024;

export async function openSerialHub(logDir: string, onLost?: (bytes: number) => void): Promise<SerialHub> {
  const log = await openSerialLog(logDir, serialLogLimits, onLost);
  // A log that cannot be read must not keep a guest from starting.
  const markIfSetBack = createSetBackMarker(await findLatestTimeMs(readFramesBackwards(logDir)).catch(() => 0));
  const followers = new Map<Socket, string | undefined>();
  /** The keys are the IDs of instances. */
  const inputs = new Map<string, Writable>();
  let drained = Promise.resolve();
  /** The last guest closes the log, so nothing may be written without one. */
  let guestCount = 0;
  let written = Promise.resolve();
  let consoleOffset = 0;
  const lines = createLineWriter(append);

  function send(to: "consoles" | "log", offset: number, data: Buffer): void {
    for (const [socket, instanceId] of followers) {
      if ((instanceId === undefined) !== (to === "log") || socket.writableLength > FOLLOWER_QUEUE_BYTES) continue;
      socket.write(encodeFrameHeader(offset, data.length));
      socket.write(data);
    }
  }

  function append(frames: Buffer): void {
    written = written.then(() => writeFrames(markIfSetBack(frames)));
  }

  async function writeFrames(frames: Buffer): Promise<void> {
    const offset = log.endOffset;
    await log.append(frames);
    send("log", offset, frames);
  }

  /** Waits for the log before more is read, so that output of a flooding guest does not accumulate. */
  async function publish(block: Buffer): Promise<void> {
    send("consoles", consoleOffset, block);
    consoleOffset += block.length;
    lines.write(block);
    await written;
  }

  return {
    get endOffset() {
      return log.endOffset;
    },
    setCapacity: (bytes) => log.setLimits(bytes === undefined ? serialLogLimits : serialLogLimitsOf(bytes)),
    attachGuest(instanceId, output, input) {
      inputs.set(instanceId, input);
      guestCount++;
      let tail = Buffer.alloc(0);
      async function drain(): Promise<void> {
        for await (const block of output.blocks) {
          tail = Buffer.concat([tail, block]).subarray(-TAIL_BYTES);
          await publish(block);
        }
        guestCount--;
        lines.end();
        written = written.then(() => log.close());
        await written;
        for (const [socket, followed] of followers) if (followed === instanceId) socket.end();
      }
      // The output of the VM's previous guest comes first.
      drained = drained.then(drain);
      return {
        drained,
        tail: () => tail.toString("utf8"),
        detach() {
          inputs.delete(instanceId);
          setTimeout(() => output.close(), LAST_OUTPUT_WAIT_MS).unref();
        },
      };
    },
    async writeRecords(records) {
      if (guestCount === 0) throw new BlixardError("GUEST_CHANNEL_UNAVAILABLE", "the guest has ended");
      append(encodeRecords(Date.now(), records));
      await written;
    },
    follow(socket, instanceId) {
      followers.set(socket, instanceId);
      socket.once("close", () => followers.delete(socket));
      if (instanceId === undefined) return;
      const input = inputs.get(instanceId);
      if (input === undefined) socket.end();
      else forwardInput(socket, input);
    },
  };
}

/** Lends the one hub of a VM until `lease` is disposed of. `logDir` must always be the same for a VM. */
export type LendHub = (vm: { vmId: string; logDir: string }, lease: DisposableStack) => Promise<SerialHub>;

export interface SerialHubs {
  readonly lendHub: LendHub;
  /** Returns how many bytes could not be written to any log since the last call. */
  readonly takeLostBytes: () => number;
}

/** A hub without users has no open file and no follower, so it only needs to be forgotten. */
export function createSerialHubs(): SerialHubs {
  const hubs = new Map<string, { readonly opening: Promise<SerialHub>; users: number }>();
  let lostBytes = 0;
  const onLost = (bytes: number): void => void (lostBytes += bytes);
  return {
    lendHub({ vmId, logDir }, lease) {
      const shared = hubs.getOrInsertComputed(vmId, () => ({ opening: openSerialHub(logDir, onLost), users: 0 }));
      shared.users++;
      lease.defer(() => {
        shared.users--;
        if (shared.users === 0) hubs.delete(vmId);
      });
      return shared.opening;
    },
    takeLostBytes() {
      const taken = lostBytes;
      lostBytes = 0;
      return taken;
    },
  };
}
