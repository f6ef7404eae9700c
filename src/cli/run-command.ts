/** Runs one parsed command with a connection to the node and a trace. Renders its failure. */
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { addProjectToCommands } from "#model/project.ts";
import { writesToJournal } from "#process/journal.ts";
import { shortDuration } from "#view/time.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { findNode } from "./client/find-node.ts";
import { readSilenceLimitMs } from "./client/follow-states.ts";
import { NodeConnection } from "./client/node-connection.ts";
import type { Command } from "./command.ts";
import type { CommandContext } from "./context.ts";
import { exitCodeOf, exitCodes, failureAsJson, InterruptedError, OutputClosedError, renderFailure } from "./failure.ts";
import type { CliIo, Successor } from "./io.ts";
import { type OutputFormat, outputFormats, Printer } from "./output/printer.ts";
import { chooseStyle } from "./output/style.ts";
import type { LineToRun } from "./parse-command-line.ts";
import { CommandTrace } from "./trace/command-trace.ts";

interface Outcome {
  readonly exitCode: number;
  readonly successor?: Successor;
  readonly failure?: unknown;
}

/** Resolves with the exit code. */
export async function runCommand(name: string, command: Command, line: LineToRun, io: CliIo): Promise<number> {
  const { options } = line;
  const printer = new Printer(outputFormats.find((format) => format === options["output"]) ?? "table", io);
  const warn = (message: string): Promise<void> => printer.warn(message);
  const trace = new CommandTrace(name, io, command.readOnly !== true);
  // In the commands about access, --project is a list with another meaning.
  const project = typeof options["project"] === "string" ? options["project"] : undefined;
  let warnsOfOldData = true;
  const find = () => findNode({ ...options, project }, io, warn);
  const { wait, timeout = Infinity } = options;
  await using node = new NodeConnection({
    find:
      wait === true ? async () => (await import("./client/await-node.ts")).awaitNode(find, io, Number(timeout)) : find,
    trace,
    interrupted: () => io.interrupted,
    silenceLimitMs: () => readSilenceLimitMs(io.environment),
    onOutdated({ timeMs, cause, hint }) {
      const warning = `${cause}: its data is ${shortDuration(io.now() - timeMs)} old. ${hint}`;
      // Nobody may read the warning.
      if (warnsOfOldData) warn(warning).catch(() => undefined);
      warnsOfOldData = false;
    },
  });
  const context = {
    io,
    printer,
    node,
    trace,
    get signal() {
      return io.interrupted;
    },
  };
  const { exitCode, successor, failure } = await execute(command, context, line);
  // Nothing follows an error, so that programs find it on the last line.
  warnsOfOldData = false;
  if (trace.hasCalls) {
    const { sendSpans } = await import("./client/send-spans.ts");
    const lost = await sendSpans(node, trace, { exitCode, failure, processId: io.processId });
    if (lost > 0 && trace.isAwaited && failure === undefined)
      await succeeds(
        warn(`The trace may lack ${lost} spans of this command, because the node has not confirmed them.`),
      );
  }
  if (failure === undefined && node.address?.kind === "cluster") {
    const { renewLogin } = await import("./client/renew-login.ts");
    await renewLogin((service) => node.client(service), node.address, io, warn);
  }
  if (successor === undefined) return exitCode;
  // The successor would not learn of a signal that came before it.
  return io.interrupted.aborted ? exitCodes.interrupted : io.become(successor);
}

async function execute(command: Command, context: CommandContext, line: LineToRun): Promise<Outcome> {
  const { io, printer } = context;
  const { argumentValues, options } = line;
  try {
    // A wrong value must end the command before its request is stored.
    if (options["wait"] === true) readSilenceLimitMs(io.environment);
    // The parser has checked the required arguments. Optional ones may be undefined.
    const result = await command.run(context, argumentValues as Readonly<Record<string, string>>, options);
    // It may have taken the signal for the end of its input.
    if (command.runsUntilSignal !== true) io.interrupted.throwIfAborted();
    return typeof result === "object"
      ? { exitCode: exitCodes.done, successor: result }
      : { exitCode: result ?? exitCodes.done };
  } catch (error) {
    const failure = io.interrupted.aborted
      ? new InterruptedError()
      : withProject(asBlixardError(error), options["project"]);
    return { exitCode: await reportFailure(failure, printer.format, io, exitCodeFor(command, failure)), failure };
  }
}

function exitCodeFor({ answersWithExitCode, hasOneFailureCode }: Command, failure: unknown): number {
  const exitCode = exitCodeOf(failure);
  if (answersWithExitCode === true && exitCode === exitCodes.yourFault) return exitCodes.usage;
  return hasOneFailureCode === true && exitCode <= exitCodes.timedOut ? exitCodes.yourFault : exitCode;
}

/** Adds the node's details to the error of a failed call. */
function asBlixardError(error: unknown): unknown {
  return error instanceof Error && error.name === "ConnectError" ? fromRpcError(error) : error;
}

function withProject(error: unknown, project: unknown): unknown {
  if (!(error instanceof BlixardError) || error.hint === undefined || typeof project !== "string") return error;
  return Object.assign(error, { hint: addProjectToCommands(error.hint, project) });
}

/** Writes the error to stderr. Resolves with its exit code. */
export async function reportFailure(
  error: unknown,
  format: OutputFormat,
  io: CliIo,
  exitCode = exitCodeOf(error),
): Promise<number> {
  if (error instanceof InterruptedError || error instanceof OutputClosedError) return exitCode;
  const lines =
    format === "json" ? [failureAsJson(error, exitCode)] : renderFailure(error, chooseStyle(io.stderr, io.environment));
  // If a service cannot start, `journalctl -p err` shows why.
  const priority = writesToJournal(io.environment) ? "<3>" : "";
  const stack = io.environment["BLIXARD_DEBUG"] === "1" && error instanceof Error ? `${error.stack ?? ""}\n` : "";
  // Nobody may read stderr either.
  await succeeds(io.stderr.write(lines.map((line) => `${priority}${line}\n`).join("") + stack));
  return exitCode;
}
