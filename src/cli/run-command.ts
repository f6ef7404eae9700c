/** Runs one parsed command with a connection to the node and a trace. Renders its failure. */
import { BlixardError } from "#base/errors.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { findNode, type NodeTarget } from "./client/find-node.ts";
import { readSilenceLimitMs } from "./client/follow-states.ts";
import { NodeConnection } from "./client/node-connection.ts";
import type { Command } from "./command.ts";
import { exitCodeOf, exitCodes, failureAsJson, InterruptedError, OutputClosedError, renderFailure } from "./failure.ts";
import type { CliIo, Successor } from "./io.ts";
import { type OutputFormat, outputFormats, Printer } from "./output/printer.ts";
import { chooseStyle } from "./output/style.ts";
import { writesToJournal } from "#process/journal.ts";
import { shortDuration } from "#view/time.ts";
import type { ArgumentValue } from "./parse-command-line.ts";
import { CommandTrace } from "./trace/command-trace.ts";

type ArgumentValues = Readonly<Record<string, ArgumentValue>>;
type OptionValues = Readonly<Record<string, unknown>>;

interface Outcome {
  readonly exitCode: number;
  readonly successor?: Successor;
  readonly failure?: unknown;
}

/** Resolves with the exit code. */
export async function runCommand(
  name: string,
  command: Command,
  argumentValues: ArgumentValues,
  options: OptionValues,
  io: CliIo,
): Promise<number> {
  const warn = (message: string): Promise<void> => io.stderr.write(`warning: ${message}\n`);
  const trace = new CommandTrace(name, io, command.readOnly !== true);
  const find = () => findNode(targetOf(name, options), io, warn);
  const warnOfOldData = warnOnceOfOldData(io, warn);
  let isDone = false;
  await using node = new NodeConnection(
    find,
    trace,
    () => io.interrupted,
    (timeMs) => (isDone ? undefined : warnOfOldData(timeMs)),
  );

  const outcome = await execute(command, argumentValues, options, { io, node, trace });
  // Nothing follows an error, so that programs find it on the last line.
  isDone = true;
  const { exitCode, successor, failure } = outcome;
  if (trace.hasCalls) {
    const { sendSpans } = await import("./client/send-spans.ts");
    const error = failure instanceof BlixardError ? { error: failure } : {};
    const spans = trace.finish({ exitCode, processId: io.processId, ...error });
    await sendSpans(node, spans, trace.context.sampled, failure);
  }
  if (failure === undefined && node.address?.kind === "cluster") {
    const { renewLogin } = await import("./client/renew-login.ts");
    await renewLogin(node, node.address, { environment: io.environment, now: () => io.now(), warn });
  }
  if (successor === undefined) return exitCode;
  // The successor would not learn of a signal that came before it.
  return io.interrupted.aborted ? exitCodes.interrupted : io.become(successor);
}

async function execute(
  command: Command,
  argumentValues: ArgumentValues,
  options: OptionValues,
  { io, node, trace }: { readonly io: CliIo; readonly node: NodeConnection; readonly trace: CommandTrace },
): Promise<Outcome> {
  const printer = new Printer(outputFormats.find((format) => format === options["output"]) ?? "table", io);
  const context = {
    io,
    printer,
    node,
    trace,
    get signal() {
      return io.interrupted;
    },
  };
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
    const isAmbiguous = command.answersWithExitCode === true && exitCodeOf(failure) === exitCodes.yourFault;
    const exitCode = isAmbiguous ? exitCodes.usage : exitCodeOf(failure);
    return { exitCode: await reportFailure(failure, printer.format, io, exitCode), failure };
  }
}

function targetOf(name: string, options: OptionValues): NodeTarget {
  const text = (property: string): string | undefined => {
    const value = options[property];
    return typeof value === "string" ? value : undefined;
  };
  return {
    endpoint: text("endpoint"),
    dataDir: text("dataDir"),
    tokenFile: text("tokenFile"),
    project: text("project"),
    // `blixard login --context` names the new context.
    context: name === "login" ? undefined : text("context"),
  };
}

function warnOnceOfOldData(io: CliIo, warn: (message: string) => Promise<void>): (timeMs: number) => void {
  let hasWarned = false;
  return (timeMs) => {
    if (hasWarned) return;
    hasWarned = true;
    const age = shortDuration(io.now() - timeMs);
    const advice = "`blixard cluster status` shows the servers.";
    // Nobody may read the warning.
    warn(`the node cannot reach a majority of the servers: its data is ${age} old. ${advice}`).catch(() => undefined);
  };
}

/** Adds the node's details to the error of a failed call. */
function asBlixardError(error: unknown): unknown {
  return error instanceof Error && error.name === "ConnectError" ? fromRpcError(error) : error;
}

/** Without the project, the commands in a hint would act on another object with the same name. */
function withProject(error: unknown, project: unknown): unknown {
  if (!(error instanceof BlixardError) || error.hint === undefined || typeof project !== "string") return error;
  const commands = /`blixard (?!access |cluster |context |node |project )(?![^`]*--project)/g;
  return Object.assign(error, { hint: error.hint.replaceAll(commands, () => `\`blixard --project ${project} `) });
}

/** Writes the error to stderr. Resolves with its exit code. */
export async function reportFailure(
  error: unknown,
  format: OutputFormat,
  io: CliIo,
  exitCode = exitCodeOf(error),
): Promise<number> {
  try {
    if (!(error instanceof InterruptedError || error instanceof OutputClosedError)) {
      const lines =
        format === "json"
          ? [failureAsJson(error, exitCode)]
          : renderFailure(error, chooseStyle(io.stderr, io.environment));
      // If a service cannot start, `journalctl -p err` shows why.
      const priority = writesToJournal(io.environment) ? "<3>" : "";
      await io.stderr.write(lines.map((line) => `${priority}${line}\n`).join(""));
      if (io.environment["BLIXARD_DEBUG"] === "1" && error instanceof Error)
        await io.stderr.write(`${error.stack ?? ""}\n`);
    }
  } catch {
    // Nobody reads stderr either.
  }
  return exitCode;
}
