/**
 * Asks the QEMU guest agent. Many images contain it, and start it when the machine has its port. Unlike Blixard's agent,
 * it only speaks when it is asked.
 */
import type { Duplex } from "node:stream";
import * as z from "zod/mini";
import type { Clock } from "#base/clock.ts";
import { matchJson } from "#base/json.ts";
import { atMost, pause } from "#base/waiting.ts";
import { readLines } from "#process/line-splitter.ts";
import { QEMU_AGENT_CHANNEL } from "../plan/qemu-plan.ts";

export interface QemuGuestAgentOptions {
  readonly openChannel: (name: string) => Promise<Duplex>;
  readonly clock: Clock;
}

const MAXIMUM_LINE_BYTES = 4096;
const ANSWER_TIMEOUT_MS = 5_000;
const RETRY_MS = 1_000;
/** The guest first writes all data to its disks. */
const FREEZE_TIMEOUT_MS = 30_000;
/** Makes the agent forget an incomplete request. */
const SYNCHRONIZE = Buffer.from([0xff]);

/** Resolves when it answers. @throws the reason of `signal` */
export async function waitForQemuGuestAgent(options: QemuGuestAgentOptions, signal: AbortSignal): Promise<void> {
  const answers = async (): Promise<boolean> => (await ask(options, "guest-ping")).value instanceof Object;
  while (!(await answers())) await options.clock.delay(RETRY_MS, signal);
  signal.throwIfAborted();
}

/**
 * Does `work` while all file systems of the guest are complete on its disks and get no writes, if the agent can do that.
 * They always continue afterwards.
 * @param signal aborted when the guest has ended, or when the daemon stops
 * @returns whether they were
 */
export async function whileFileSystemsFrozen(
  options: QemuGuestAgentOptions,
  work: () => Promise<void>,
  signal: AbortSignal,
): Promise<boolean> {
  const { value, isAsked } = await ask(options, "guest-fsfreeze-freeze", FREEZE_TIMEOUT_MS);
  try {
    await work();
  } finally {
    // The file systems must be thawed before the guest can be suspended. If its agent does not answer, this continues in
    // the background.
    if (isAsked) await atMost(options.clock, FREEZE_TIMEOUT_MS, thawFileSystems(options, signal));
  }
  return typeof value === "number" && value > 0;
}

/** Repeats the request until the agent answers, because a guest with frozen file systems hangs. */
export async function thawFileSystems(options: QemuGuestAgentOptions, signal: AbortSignal): Promise<void> {
  while (!signal.aborted && !(await ask(options, "guest-fsfreeze-thaw")).hasAnswered) {
    await pause(options.clock, RETRY_MS, signal);
  }
}

interface Answer {
  /** It may have got the request. */
  readonly isAsked: boolean;
  readonly hasAnswered: boolean;
  /** Undefined if it refused, too. */
  readonly value: unknown;
}

async function ask(options: QemuGuestAgentOptions, command: string, timeoutMs = ANSWER_TIMEOUT_MS): Promise<Answer> {
  const { openChannel, clock } = options;
  const stream = await openChannel(QEMU_AGENT_CHANNEL).catch(() => undefined);
  if (stream === undefined) return { isAsked: false, hasAnswered: false, value: undefined };
  const synchronized = Promise.withResolvers<boolean>();
  const answered = Promise.withResolvers<Answer | undefined>();
  const request = (execute: string, values = {}): void =>
    void stream.write(`${JSON.stringify({ execute, arguments: values })}\n`);
  // Earlier clients, whose answers may still arrive, had another one.
  const id = Math.floor(clock.now());
  let isInSync = false;
  readLines(stream, MAXIMUM_LINE_BYTES, (line) => {
    const value = returnValue(line);
    if (isInSync) return answered.resolve({ isAsked: true, hasAnswered: true, value });
    if (value !== id) return;
    isInSync = true;
    request(command);
    synchronized.resolve(true);
  });
  stream.on("error", () => undefined);
  stream.once("close", () => {
    synchronized.resolve(false);
    answered.resolve(undefined);
  });
  stream.write(SYNCHRONIZE);
  request("guest-sync-delimited", { id });
  const isAsked = (await atMost(clock, ANSWER_TIMEOUT_MS, synchronized.promise)) === true;
  const answer = isAsked ? await atMost(clock, timeoutMs, answered.promise) : undefined;
  stream.destroy();
  return answer ?? { isAsked, hasAnswered: false, value: undefined };
}

const answerSchema = z.object({ return: z.unknown() });

/** The answer to a synchronization begins with a byte that is not JSON. */
function returnValue(line: string): unknown {
  return matchJson(answerSchema, line.slice(Math.max(0, line.indexOf("{"))))?.return;
}
