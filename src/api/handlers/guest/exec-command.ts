/**
 * Connects a call of `Exec` to a command in a guest of this node. Neither direction reads ahead of its receiver.
 *
 * A signal for a command in a guest is a call of its own. In the stream of `Exec`, it would wait behind input that the
 * command does not read, and the node cannot buffer that input without a limit. Credits for input would also work, but
 * every client would have to count them, and they would wait behind output that nobody reads.
 */
import { once } from "node:events";
import { constants } from "node:os";
import { create } from "@bufbuild/protobuf";
import { durationMs } from "@bufbuild/protobuf/wkt";
import type { Guests } from "#agent/machines.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { formatDuration } from "#base/quantity.ts";
import { MAXIMUM_TIMER_MS, unlessAborted } from "#base/waiting.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import {
  CommandSchema,
  type ExecRequest,
  type ExecResponse,
  ExecResponseSchema,
  type ExecStart,
  type SignalCommandRequest,
} from "#gen/api/blixard/v1/guest_pb.ts";
import { invalid } from "#model/names.ts";
import {
  checkGuestCommand,
  exitCodeOf,
  parseGuestPath,
  parseGuestUser,
  parseTerminalSize,
} from "#model/vm/guest-command.ts";
import type { GuestCommand, GuestProcess } from "#runtime/guest-channel.ts";
import { CALL_ENDED } from "../../call/call.ts";
import { statusNameOf, toConnectError } from "../../call/errors.ts";
import { limitData, outOfOrder, readStart } from "../streamed-requests.ts";
import { parseProgramName } from "#model/program-names.ts";

/** Hosts and guests run Linux, so their numbers are the same. */
const signalNumbers: ReadonlyMap<string, number> = new Map(Object.entries(constants.signals));

export async function* execCommand(
  { guests, clock }: { readonly guests: Guests; readonly clock: Clock },
  requests: AsyncIterable<ExecRequest>,
  signal: AbortSignal,
): AsyncGenerator<ExecResponse> {
  const { start, rest } = await readStart(requests);
  const command = parseCommand(start);
  const timeoutMs = parseTimeout(start);
  const ended = new AbortController();
  const { signal: until } = ended;
  // A caller that leaves causes several kinds of errors. They become one, which the command's span can recognize.
  const end = (reason: unknown): void =>
    ended.abort(statusNameOf(toConnectError(reason)) === "CANCELLED" ? CALL_ENDED : reason);
  signal.throwIfAborted();
  signal.addEventListener("abort", () => end(signal.reason), { signal: until });
  if (timeoutMs !== undefined) {
    clock.delay(timeoutMs, until).then(
      () => ended.abort(tookTooLong(timeoutMs)),
      () => undefined,
    );
  }
  try {
    using process = await guests.runCommand(start.vm, command, until);
    forwardInput(rest, process, until).catch(end);
    yield create(ExecResponseSchema, { event: { case: "started", value: { commandId: process.id } } });
    yield* readOutput(process, clock, until);
    const exit = await unlessAborted(process.exit, until);
    const value = { code: exitCodeOf(exit), signal: exit.kind === "killed" ? nameOfSignal(exit.signal) : "" };
    yield create(ExecResponseSchema, { event: { case: "exit", value } });
  } finally {
    ended.abort(CALL_ENDED);
  }
}

export function signalCommand(guests: Guests, { vm, commandId, signal }: SignalCommandRequest): void {
  const number = parseSignal(signal);
  guests.findCommand(vm, commandId)?.kill(number);
}

function parseCommand({ command = create(CommandSchema), terminal }: ExecStart): GuestCommand {
  const argv = command.arguments;
  // With a terminal and without a command, the guest runs the user's shell.
  if (argv[0] === "" || (argv.length === 0 && terminal === undefined)) {
    throw invalid("command.arguments", "there is no command to run", "Name a program.");
  }
  checkGuestCommand(argv, command.environment);
  return {
    argv,
    environment: { ...(terminal && { TERM: "xterm-256color" }), ...command.environment },
    user: parseGuestUser(command.user, "command.user"),
    directory: command.directory === "" ? undefined : parseGuestPath(command.directory, "command.directory"),
    program: parseProgramName(command.program, "command.program"),
    terminal: terminal && parseTerminalSize(terminal, "terminal"),
  };
}

function parseTimeout({ command }: ExecStart): number | undefined {
  const timeoutMs = command?.timeout && durationMs(command.timeout);
  if (timeoutMs === undefined || (timeoutMs > 0 && timeoutMs <= MAXIMUM_TIMER_MS)) return timeoutMs;
  throw invalid("command.timeout", "the timeout is not valid", "Use 1 ms to 24 days, or leave it out.");
}

async function forwardInput(
  requests: AsyncIterable<ExecRequest>,
  process: GuestProcess,
  signal: AbortSignal,
): Promise<void> {
  const { stdin } = process;
  for await (const { message } of requests) {
    switch (message.case) {
      case "stdin":
        if (stdin.writableEnded) throw outOfOrder("the standard input is already closed");
        if (!stdin.write(limitData(message.value, "stdin"))) await once(stdin, "drain", { signal });
        break;
      case "closeStdin":
        if (message.value) stdin.end();
        break;
      case "signal":
        process.kill(parseSignal(message.value));
        break;
      case "resize":
        process.resize(parseTerminalSize(message.value, "resize"));
        break;
      case "start":
      case undefined:
        throw outOfOrder("a message is empty, or starts a second command");
    }
  }
  stdin.end();
}

/** Takes turns, so that a flood on one stream does not hold up the other. */
async function* readOutput(process: GuestProcess, clock: Clock, signal: AbortSignal): AsyncGenerator<ExecResponse> {
  const names = ["stdout", "stderr"] as const;
  const changed = createWakeSignal(clock);
  const wake = (): void => changed.wake();
  for (const name of names) process[name].on("readable", wake).on("end", wake).on("close", wake);
  while (names.some((name) => process[name].readable)) {
    for (const name of names) {
      const value = process[name].read() as Buffer | null;
      if (value === null) continue;
      wake();
      yield create(ExecResponseSchema, { event: { case: name, value } });
    }
    await changed.wait(signal);
    signal.throwIfAborted();
  }
}

function parseSignal(name: string): number {
  const number = signalNumbers.get(name);
  if (number !== undefined) return number;
  throw invalid("signal", "the signal is unknown", "Use a name such as SIGTERM.");
}

function nameOfSignal(number: number): string {
  return signalNumbers.entries().find(([, each]) => each === number)?.[0] ?? `SIG${number}`;
}

function tookTooLong(timeoutMs: number): BlixardError {
  return new BlixardError(
    "DEADLINE_EXCEEDED",
    `the command did not end within ${formatDuration(timeoutMs)}, and was killed`,
    {
      hint: "Give it a longer timeout.",
    },
  );
}
