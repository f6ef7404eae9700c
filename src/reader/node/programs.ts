/**
 * Runs the reader and the captures in the jail. They end with the daemon, because nobody else could take their reports.
 *
 * A capture may open packet sockets in the namespace of its network, and reads no packet. The reader reads them all, and
 * has neither a capability nor a network.
 */
import { addAbortListener } from "node:events";
import { chmodSync, chownSync, closeSync, constants, mkdirSync, openSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import { atMost } from "#base/waiting.ts";
import { TAP_ADDRESSES } from "#network/guest-taps.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { jailProgram } from "#process/jail/jail.ts";
import { filesOfEntry } from "#process/jail/program-files.ts";
import { borrowUser, type JailUser } from "#process/jail/user-ids.ts";
import { readLines } from "#process/line-splitter.ts";
import { makeNamedPipe } from "#process/make-pipe.ts";
import { NODE_FLAGS } from "#process/node-flags.ts";
import { type ChildHandle, spawnProcess } from "#process/spawn.ts";
import { messageOf } from "#process/tool-failure.ts";
import { planCaptureArguments } from "../capture/packet-ring.ts";
import { type Command, MAXIMUM_REPORT_BYTES, type Report, reportSchema } from "../messages.ts";

export interface ProgramsHost {
  /** It has the pipes. Nothing else may use it. */
  readonly directory: string;
  readonly tools: FindToolOptions;
  readonly clock: Clock;
}

export interface ReaderEvents {
  /** Gets the function that sends commands. Claims are dropped while the reader is far behind. */
  onStart(send: (command: Command) => void): void;
  onReport(report: Report): void;
  /** Traffic has caused a bug in the reader, which goes on. */
  onBug(place: string): void;
}

export interface CaptureRequest {
  readonly namespacePath: string;
  readonly ringBytes: number;
  /** Gets the path of the pipe, which is removed when the capture ends. */
  readonly onStart: (pipePath: string) => void;
}

/** In a bundle, it is beside the entry point. */
const ENTRY_PATH = join(
  import.meta.dirname,
  import.meta.filename.endsWith(".ts") ? "../program/main.ts" : "../call-reader.js",
);
/** The budgets of `node-reader.ts` fit into half of this. */
const HEAP_LIMIT = "--max-old-space-size=96";
/** On a busy machine, the guests come first. */
const READER_NICENESS = 10;
/** The reader reports every few seconds, if it gets the processor. */
const SILENCE_MS = 120_000;
const LAST_REPORT_MS = 1_000;
const MAXIMUM_WAITING_BYTES = 2 ** 20;
const MAXIMUM_BUG_BYTES = 1_024;

let pipeCount = 0;

/** Empties the directory, and lets only the reader into it. Dispose of the user when the reader has ended for good. */
export function prepareDirectory({ directory }: ProgramsHost): JailUser & Disposable {
  const user = borrowUser("networkPrograms");
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(dirname(directory), { recursive: true });
  mkdirSync(directory, { mode: 0o700 });
  chownSync(directory, 0, user.gid);
  chmodSync(directory, 0o750);
  return user;
}

/** Resolves after the signal is aborted, and the reader has reported what it had. @throws BlixardError TOOL_* */
export async function runReader(
  host: ProgramsHost,
  user: JailUser,
  events: ReaderEvents,
  signal: AbortSignal,
): Promise<void> {
  const { directory, tools, clock } = host;
  const rules = { user, reads: [...filesOfEntry(ENTRY_PATH), directory], niceness: READER_NICENESS };
  const child = await spawnProcess({
    ...jailProgram(process.execPath, rules, tools),
    args: [...NODE_FLAGS.resident, HEAP_LIMIT, ENTRY_PATH],
    stdin: "pipe",
    stdout: "pipe",
    extra: ["pipe"],
    parentDeathSignal: "KILL",
  });
  const {
    stdin,
    stdout,
    extra: [bugs],
  } = child;
  let hasReported = false;
  if (bugs !== undefined) readLines(bugs, MAXIMUM_BUG_BYTES, (place) => events.onBug(place));
  if (stdout !== undefined) {
    readLines(stdout, MAXIMUM_REPORT_BYTES, (line) => {
      const report = matchJson(reportSchema, line);
      hasReported = true;
      if (report === undefined) events.onBug("a report is not valid");
      else events.onReport(report);
    });
  }
  events.onStart((command) => {
    const isBehind = (stdin?.writableLength ?? 0) > MAXIMUM_WAITING_BYTES;
    if (stdin?.writable === true && !(isBehind && command.kind === "claim"))
      stdin.write(`${JSON.stringify(command)}\n`);
  });
  const stopping = Promise.withResolvers<"stop">();
  using _ = addAbortListener(signal, () => stopping.resolve("stop"));
  const end = Promise.race([child.exited, stopping.promise]);
  while ((await atMost(clock, SILENCE_MS, end)) === undefined && hasReported) hasReported = false;
  stdin?.end();
  await atMost(clock, LAST_REPORT_MS, child.exited);
  child.kill("SIGKILL");
  await throwUnlessStopped("the reader of calls", child, signal);
}

/** Resolves after the signal is aborted. @throws BlixardError TOOL_* */
export async function runCapture(
  { directory, tools }: ProgramsHost,
  request: CaptureRequest,
  signal: AbortSignal,
): Promise<void> {
  using user = borrowUser("networkPrograms");
  const pipePath = join(directory, `${++pipeCount}.pipe`);
  await makeNamedPipe(pipePath);
  chmodSync(pipePath, 0o644);
  // With both directions, opening it does not wait for the reader.
  const stdout = openSync(pipePath, constants.O_RDWR);
  try {
    const rules = { user, network: { namespacePath: request.namespacePath }, capabilities: ["net_raw"] };
    const child = await spawnProcess({
      ...jailProgram(findTool("perl", tools), rules, tools),
      args: planCaptureArguments(request.ringBytes, TAP_ADDRESSES),
      stdout,
      parentDeathSignal: "KILL",
    });
    using _ = addAbortListener(signal, () => child.kill("SIGKILL"));
    request.onStart(pipePath);
    await throwUnlessStopped("the capture", child, signal);
  } finally {
    closeSync(stdout);
    rmSync(pipePath, { force: true });
  }
}

async function throwUnlessStopped(title: string, child: ChildHandle, signal: AbortSignal): Promise<void> {
  const status = await child.exited;
  if (signal.aborted) return;
  const reason = messageOf(title, { ...status, stderr: child.stderrTail(), timedOut: false });
  throw new BlixardError("TOOL_FAILED", `${title} has ended: ${reason}`, {
    hint: "Run `blixard node doctor` on the node.",
  });
}
