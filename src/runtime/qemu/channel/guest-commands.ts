/** Runs commands in a guest. guest/agent/commands.c is the other end. */
import { BlixardError } from "#base/errors.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import { exitOfStatus } from "../../guest/guest-events.ts";
import type { GuestCommand, GuestProcess, GuestProcessExit, TerminalSize } from "../../guest-channel.ts";
import type { StreamRequest } from "./agent-port.ts";
import type { AgentStream } from "./agent-stream.ts";
import { interrupted } from "./channel-errors.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";

/** Opens a stream as soon as there is a session. The signal closes it. */
export type OpenStream = (request: StreamRequest, signal: AbortSignal) => Promise<AgentStream>;

const LAST_SIGNAL = 64;

/** A request about a further program begins with these. */
export function wordsForProgram(program: string | undefined): readonly string[] {
  return program === undefined || program === MAIN_PROGRAM ? [] : ["program", program];
}

/** Errors of the guest name these. */
export function subjectsOf(user: string, program: string | undefined): Readonly<Record<string, string>> {
  return { ...(user !== "" && { user, group: user }), ...(program && { program }) };
}

export async function runCommand(open: OpenStream, command: GuestCommand, signal: AbortSignal): Promise<GuestProcess> {
  const { argv, user = "", directory = "", environment = {}, terminal, isOutsideContainer = false, program } = command;
  const variables = Object.entries(environment).map(([name, value]) => {
    if (name !== "" && !name.includes("=")) return `${name}=${value}`;
    throw new BlixardError("INVALID_ARGUMENT", `"${name}" is not a valid name of a variable`);
  });
  const { columns, rows } = terminal === undefined ? { columns: 0, rows: 0 } : limitSize(terminal);
  const settings = [user, directory, isOutsideContainer ? "outside" : "", columns, rows, variables.length].map(String);
  const subjects = { directory, ...subjectsOf(user, program) };
  const stream = await open(
    { kind: "process", words: [...wordsForProgram(program), "run", ...settings, ...variables, ...argv], subjects },
    signal,
  );
  await stream.started;
  const exit = stream.result.then(parseWaitStatus);
  exit.catch(() => {});
  return {
    stdin: stream.input,
    stdout: stream.output,
    stderr: stream.errorOutput,
    exit,
    kill(number) {
      if (Number.isInteger(number) && number >= 1 && number <= LAST_SIGNAL) stream.control("signal", number);
    },
    resize(wanted) {
      const size = limitSize(wanted);
      if (terminal !== undefined) stream.control("resize", size.rows * 2 ** 16 + size.columns);
    },
    [Symbol.dispose]: () => stream.close(interrupted("the command was cancelled")),
  };
}

function limitSize({ columns, rows }: TerminalSize): TerminalSize {
  const limit = (count: number, usual: number): number => (count >= 1 ? Math.min(Math.floor(count), 0xffff) : usual);
  return { columns: limit(columns, 80), rows: limit(rows, 24) };
}

/** @throws BlixardError GUEST_STREAM_INTERRUPTED */
function parseWaitStatus([text]: readonly string[]): GuestProcessExit {
  const exit = exitOfStatus(text);
  if (exit === undefined) throw interrupted("the guest has not said how the command ended");
  return exit;
}

/**
 * Waits for one of the agent's own workers or hooks.
 * @throws BlixardError GUEST_REQUEST_FAILED, and the errors of the stream
 */
export async function requireSuccess(stream: AgentStream, what: string): Promise<void> {
  const exit = parseWaitStatus(await stream.result);
  if (exit.kind === "exited" && exit.code === 0) return;
  const how = exit.kind === "exited" ? `ended with exit code ${exit.code}` : `was killed by signal ${exit.signal}`;
  throw new BlixardError("GUEST_REQUEST_FAILED", `${what} ${how}`);
}

/** The beginning of an output as text. Resolves when it has ended. */
export async function readStart(output: AsyncIterable<Buffer>, maximumBytes: number): Promise<string> {
  const start = new LimitedBuffer(maximumBytes);
  for await (const chunk of output) start.add(chunk);
  return start.bytes.toString();
}
