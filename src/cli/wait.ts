/** Implements waiting for all commands: the options, the progress on stderr, and the errors. It uses `followStates`. */
import type { CallOptions } from "@connectrpc/connect";
import { Health } from "#gen/grpc/grpc/health/v1/health_pb.ts";
import { formatDuration } from "#base/quantity.ts";
import { atMost } from "#base/waiting.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { isInterrupted } from "#wire/rpc-error.ts";
import { followStates, readSilenceLimitMs, type ReadStates } from "./client/follow-states.ts";
import { flag, option, type OptionValues } from "./command.ts";
import type { CommandContext } from "./context.ts";
import { WaitTimeoutError } from "./failure.ts";
import { createProgress, type Progress } from "./output/progress.ts";
import { durationMs } from "./values.ts";

/** A VM's boot timeout is shorter, even without KVM, so that ends the wait first, with its reason. */
export const VM_TIMEOUT_MS = 900_000;
/** A request may be what ends the node. */
const MAXIMUM_BROKEN_REQUESTS = 3;

export const waitOptions = {
  wait: flag("Wait until the work is done, and show progress on stderr.", { short: "w" }),
  timeout: option(
    "DURATION",
    "Maximum time to wait (default: 15m, but no limit for jobs, backup jobs, drains and releases of groups). After it the exit code is 4, and the work continues.",
    durationMs,
  ),
};

export type WaitOptions = OptionValues<typeof waitOptions>;
type WaitContext = Pick<CommandContext, "io" | "node" | "signal">;

/** Several waits of a command can share one. */
export interface TimeLimit {
  readonly timeoutMs: number;
  /** The deadline on the monotonic clock. */
  readonly endMs: number;
}

export interface Work<S> {
  /** The name and the goal form messages such as "web is not running". */
  readonly name: string;
  readonly goal: string;
  /** Begins the lines of progress. Default: the name. */
  readonly label?: string;
  /** A sentence that says how to look at the work later. */
  readonly hint: string;
  readonly read: ReadStates<S>;
  readonly intervalMs?: number;
  /** Undefined when the work is done. @throws BlixardError if it has failed */
  judge(state: S): Unfinished | undefined;
}

export interface Unfinished {
  /** The state in one word. */
  readonly state: string;
  readonly detail: string;
  /** Lines that stay on the screen. Each is shown once. */
  readonly notes?: readonly string[];
  /** The error at the timeout gives this reason. */
  readonly reason: string;
  readonly hint?: string | undefined;
}

const clock = createSystemClock({ keepsAlive: true });

export function startLimit(timeoutMs = Infinity): TimeLimit {
  return { timeoutMs, endMs: clock.monotonicMs() + timeoutMs };
}

/**
 * Resolves with the state in which the work is done.
 * @throws WaitTimeoutError (exit code 4), SilenceError (3), errors of `judge` and errors that cannot pass
 */
export async function waitFor<S>(context: WaitContext, limit: TimeLimit, work: Work<S>): Promise<S> {
  const { name, goal, read, intervalMs } = work;
  const continues = `The work continues. ${work.hint}`;
  await context.node.open();
  using progress = createProgress(context.io, work.label ?? name);
  const states = followStates(read, {
    ...followOptions(context, () => progress),
    timeoutMs: limit.endMs - clock.monotonicMs(),
    intervalMs,
    question: `${name} is ${goal}`,
    hint: `${work.hint} Check whether the node runs: the work continues when it is back.`,
  });
  const shown = new Set<string>();
  let last: Unfinished | undefined;
  try {
    for await (const state of states) {
      last = work.judge(state);
      if (last === undefined) return state;
      progress.update(last.state, last.detail);
      for (const note of last.notes ?? []) {
        if (!shown.has(note)) progress.note(note);
        shown.add(note);
      }
    }
  } catch (error) {
    if (context.signal.aborted) progress.note(continues);
    throw error;
  }
  throw new WaitTimeoutError(
    `${name} is not ${goal} after ${formatDuration(limit.timeoutMs)}: ${last?.reason}`,
    last?.hint ?? `${continues} To wait longer, use --timeout.`,
  );
}

/**
 * Waits for the answer to a request that may take any time, while the node answers health checks. If the node restarts
 * or is silent, the request is sent again, so it needs an operation ID or must do no harm twice.
 * @throws SilenceError; errors of the request
 */
export async function waitForAnswer<T>(
  context: WaitContext,
  name: string,
  request: (call: CallOptions) => Promise<T>,
): Promise<T> {
  await context.node.open();
  const health = context.node.client(Health);
  using cleanup = new DisposableStack();
  let progress: Progress | undefined;
  const options = followOptions(context, () => (progress ??= cleanup.use(createProgress(context.io, name))));
  /** The attempts that the node has worked on. The limit of silence ends the others. */
  const answering = new Set<AbortSignal>();

  /** Yields undefined for each health check that is answered, and then the settled request. */
  async function* read({ signal }: { readonly signal: AbortSignal }) {
    const answer = request({ signal, timeoutMs: 0 });
    const ended = answer.then(
      () => ({ answer }),
      (error: unknown) => {
        if (isInterrupted(error) && answering.size < MAXIMUM_BROKEN_REQUESTS) throw error;
        return { answer };
      },
    );
    for (;;) {
      const end = await atMost(clock, options.silenceLimitMs / 30, ended);
      if (end !== undefined) {
        yield end;
        return;
      }
      // A refusal is an answer, too.
      const check = health.check({}, { signal }).catch((error: unknown) => (isInterrupted(error) ? ended : undefined));
      await Promise.race([check, ended]);
      answering.add(signal);
      progress?.update("waiting", "the node answers again");
      yield undefined;
    }
  }

  const question = `the request for ${name} was carried out`;
  const hint = "Check whether the node runs. Look at the result when it is back.";
  const states = followStates(read, { ...options, timeoutMs: Infinity, question, hint });
  for await (const end of states) if (end !== undefined) return end.answer;
  throw new Error("a wait without a timeout has timed out");
}

function followOptions({ io, node, signal }: WaitContext, progress: () => Progress) {
  return {
    clock,
    signal,
    silenceLimitMs: readSilenceLimitMs(io.environment),
    onFailure({ message }: Error): void {
      progress().update("waiting", `${message}, trying again`);
      node.changeServer();
    },
  };
}
