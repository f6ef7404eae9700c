/**
 * Errors of commands: their output on stderr and their exit code.
 *
 * A closed pipe is not a success, because the CLI cannot know whether the reader had all that it needed. To the CLI,
 * `cluster snapshot - | gpg` looks like `vm list | head`.
 */
import { BlixardError, causeChain, toBlixardError } from "#base/errors.ts";
import { explainSystemError } from "#base/system-error.ts";
import { printable } from "./output/text.ts";
import type { Style } from "./output/style.ts";

/**
 * 0 success · 1 request refused · 2 usage or configuration · 3 internal error, or node unreachable · 4 timed out while
 * waiting · 130 interrupted · 141 nobody reads the output. The last two are those of a shell for SIGINT and SIGPIPE.
 */
export const exitCodes = {
  done: 0,
  yourFault: 1,
  usage: 2,
  ourFault: 3,
  timedOut: 4,
  interrupted: 130,
  outputClosed: 141,
} as const;

/** The command ends with the exit code of a job's program. */
export class ProgramFailedError extends BlixardError {
  readonly exitCode: number;

  constructor(message: string, hint: string, exitCode: number) {
    super("JOB_FAILED", message, { hint });
    this.exitCode = exitCode;
  }
}

/** `--wait` exceeded `--timeout`. The work continues. */
export class WaitTimeoutError extends BlixardError {
  constructor(message: string, hint: string) {
    super("DEADLINE_EXCEEDED", message, { hint });
  }
}

/** The user has pressed Ctrl-C. */
export class InterruptedError extends Error {}

/** The reader of the output has ended (`| head`). */
export class OutputClosedError extends Error {}

/**
 * User errors are 1. Errors that an operator must fix on this machine before a command or node can start are 2. All
 * others are 3, including an unreachable node, because retrying may help.
 */
export function exitCodeOf(thrown: unknown): number {
  const error = explainSystemError(thrown) ?? thrown;
  if (error instanceof InterruptedError) return exitCodes.interrupted;
  if (error instanceof OutputClosedError) return exitCodes.outputClosed;
  if (error instanceof WaitTimeoutError) return exitCodes.timedOut;
  if (error instanceof ProgramFailedError) return error.exitCode;
  const { code, fault } = toBlixardError(error);
  if (code === "USAGE") return exitCodes.usage;
  if (code === "NODE_UNREACHABLE") return exitCodes.ourFault;
  if (fault === "user") return exitCodes.yourFault;
  return fault === "operator" ? exitCodes.usage : exitCodes.ourFault;
}

/** Renders the message and the code, each cause once, and the hint. */
export function renderFailure(error: unknown, style: Style): readonly string[] {
  const { code, hint, message } = describe(error);
  const [first = "", ...more] = message.split("\n");
  const causes = causeChain(error).slice(1);
  return [
    `${style("red", "error:")} ${printable(first.replace(/:$/, ""))} ${style("dim", `(${code})`)}${first.endsWith(":") ? ":" : ""}`,
    ...more.map(printable),
    ...causes.map((cause) => `  caused by: ${printable(cause)}`),
    ...(hint === undefined ? [] : [`  ${style("bold", "next:")} ${printable(hint)}`]),
  ];
}

export function failureAsJson(error: unknown, exitCode = exitCodeOf(error)): string {
  const { code, hint, field, fault, message } = describe(error);
  const causes = causeChain(error).slice(1);
  return JSON.stringify({ error: { code, message, causes, hint, field, fault, exitCode } });
}

function describe(thrown: unknown): BlixardError {
  const error = explainSystemError(thrown) ?? thrown;
  if (error instanceof BlixardError) return error;
  const hint = "This is a bug in Blixard. Please report it with the output of the same command under BLIXARD_DEBUG=1.";
  return new BlixardError("INTERNAL", toBlixardError(error).message, {
    cause: error instanceof Error ? error.cause : undefined,
    hint,
  });
}
