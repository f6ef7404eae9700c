/** Connects this process to a command in a guest: its input, both outputs, and the size of its terminal. */
import { once } from "node:events";
import { PassThrough } from "node:stream";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { BlixardError } from "#base/errors.ts";
import { type CommandSchema, type ExecRequestSchema, GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { CommandContext } from "../context.ts";
import { OutputClosedError } from "../failure.ts";
import type { CliIo } from "../io.ts";
import { reportFailure } from "../run-command.ts";

export type ExecOutcome =
  | { readonly kind: "exited"; readonly code: number }
  /** The command had started. */
  | { readonly kind: "failed"; readonly error: BlixardError }
  /** Nothing has happened, and no input was read. */
  | { readonly kind: "no-agent" };

type Request = NonNullable<MessageInitShape<typeof ExecRequestSchema>["message"]>;

const DEFAULT_ROWS = 24;
/** These are the exit codes of timeout(1) and of ssh, because commands use the small numbers themselves. */
const TIMED_OUT = 124;
const CONNECTION_LOST = 255;

/** @throws if the command does not start, or nobody reads its output. It has then ended */
export async function execInGuest(
  { node, io, signal }: CommandContext,
  vm: string,
  command: MessageInitShape<typeof CommandSchema>,
  hasTerminal: boolean,
): Promise<ExecOutcome> {
  const guests = node.client(GuestService);
  using cleanup = new DisposableStack();
  const ended = cleanup.adopt(new AbortController(), (controller) => controller.abort());
  const until = AbortSignal.any([signal, ended.signal]);
  const requests = new PassThrough({ objectMode: true, highWaterMark: 1 }).on("error", () => undefined);
  const send = (message: Request): boolean => requests.write({ message });
  const size = () => ({ columns: io.stdout.columns, rows: io.stdout.rows ?? DEFAULT_ROWS });

  async function sendInput(): Promise<void> {
    for await (const value of io.stdin.read()) {
      if (!send({ case: "stdin", value })) await once(requests, "drain", { signal: until });
    }
  }

  function begin(): void {
    if (hasTerminal) {
      cleanup.use(io.stdin.rawMode());
      cleanup.use(io.stdout.onResize?.(() => void send({ case: "resize", value: size() })));
    }
    // Input that cannot be read has ended, as for a program on this machine.
    const closeInput = (): boolean => send({ case: "closeStdin", value: true });
    sendInput().then(closeInput, closeInput);
  }

  let hasStarted = false;
  send({ case: "start", value: { vm, command, ...(hasTerminal && { terminal: size() }) } });
  try {
    for await (const { event } of guests.exec(requests, { signal: until, timeoutMs: 0 })) {
      if (event.case === "exit") return { kind: "exited", code: event.value.code };
      if (event.case === "stdout" || event.case === "stderr") await io[event.case].write(event.value);
      if (event.case !== "started") continue;
      hasStarted = true;
      begin();
    }
    throw new BlixardError("INTERNAL", "the node did not say how the command has ended");
  } catch (error) {
    if (error instanceof OutputClosedError || signal.aborted) throw error;
    if (hasStarted) return { kind: "failed", error: fromRpcError(error) };
    if (lacksAgent(error)) return { kind: "no-agent" };
    throw error;
  }
}

/** Prints the error of a command that has failed. */
export async function exitCodeOfExec(outcome: Exclude<ExecOutcome, { kind: "no-agent" }>, io: CliIo): Promise<number> {
  if (outcome.kind === "exited") return outcome.code;
  return reportFailure(
    outcome.error,
    "table",
    io,
    outcome.error.code === "DEADLINE_EXCEEDED" ? TIMED_OUT : CONNECTION_LOST,
  );
}

/** Returns whether the guest has no agent, so that only SSH can reach it. */
export function lacksAgent(error: unknown): boolean {
  return fromRpcError(error).code === "GUEST_AGENT_MISSING";
}
