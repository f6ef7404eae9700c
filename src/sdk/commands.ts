/** The client's commands. They are never repeated, because nobody knows how far a broken one has come. */
import { once } from "node:events";
import { PassThrough } from "node:stream";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { createClient } from "@connectrpc/connect";
import { BlixardError } from "#base/errors.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import { type ExecRequestSchema, type ExecResponse, GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import type { VmConnection } from "./connection.ts";
import { piecesOf } from "./content.ts";
import type {
  Command,
  CommandExit,
  CommandOutput,
  Content,
  RunningCommand,
  RunOptions,
  RunResult,
  StartOptions,
} from "./types.ts";

type Request = NonNullable<MessageInitShape<typeof ExecRequestSchema>["message"]>;

const DEFAULT_OUTPUT_BYTES = 16 * 2 ** 20;

export async function runCommand(target: VmConnection, command: Command, options: RunOptions): Promise<RunResult> {
  const { stdin = "", maximumOutputBytes = DEFAULT_OUTPUT_BYTES } = options;
  await using running = await startCommand(target, command, options);
  const outputs = { stdout: new LimitedBuffer(maximumOutputBytes), stderr: new LimitedBuffer(maximumOutputBytes) };
  const { stdout, stderr } = outputs;

  function outputSoFar() {
    const truncated = stdout.isTruncated || stderr.isTruncated;
    return { stdout: stdout.bytes.toString(), stderr: stderr.bytes.toString(), truncated };
  }

  async function collect(): Promise<RunResult> {
    try {
      for await (const { stream, data } of running.output) outputs[stream].add(data);
      return { ...(await running.wait()), ...outputSoFar() };
    } catch (error) {
      if (!(error instanceof BlixardError) || error === options.signal?.reason) throw error;
      // Several calls can end with the same error, so each gets a copy.
      throw Object.assign(new BlixardError(error.code, error.message, error), outputSoFar());
    }
  }

  const collected = collect();
  // If the input fails, the command must not take that for its end.
  return await Promise.race([collected, running.send(stdin).then(() => collected)]);
}

export async function startCommand(
  { connection, vm }: VmConnection,
  command: Command,
  options: StartOptions,
): Promise<RunningCommand & { send(stdin: Content): Promise<void> }> {
  const { environment, user = "", directory = "", timeoutMs = Infinity, terminal } = options;
  const wanted = {
    arguments: typeof command === "string" ? ["sh", "-c", command] : [...command],
    environment: { ...environment },
    user,
    directory,
    ...(timeoutMs !== Infinity && { timeout: durationFromMs(timeoutMs) }),
  };
  const call = await connection.begin(options);
  const { signal: ended } = call.options;
  const requests = new PassThrough({ objectMode: true, highWaterMark: 1 }).on("error", () => undefined);
  const send = (message: Request): boolean => ended.aborted || requests.write({ message });
  send({ case: "start", value: { vm, command: wanted, ...(terminal && { terminal: { ...terminal } }) } });
  const responses = createClient(GuestService, call.transport).exec(requests, call.options)[Symbol.asyncIterator]();
  let outcome: { readonly exit: CommandExit } | { readonly error: unknown } | undefined;

  /** Undefined after the exit. */
  async function nextEvent(): Promise<ExecResponse["event"] | undefined> {
    try {
      const next = outcome === undefined ? await responses.next() : undefined;
      const event = next?.done === false ? next.value.event : undefined;
      if (event !== undefined && event.case !== "exit") return event;
      if (event !== undefined)
        outcome = { exit: { exitCode: event.value.code, signal: event.value.signal || undefined } };
      outcome ??= { error: new BlixardError("INTERNAL", "the node did not say how the command has ended") };
      // A node closes connections on which many calls are cancelled, so the call gets to its own end.
      await responses.next();
    } catch (error) {
      outcome ??= { error: call.explain(error) };
    }
    call.end();
    if ("error" in outcome) throw outcome.error;
    return undefined;
  }

  async function* readOutput(): AsyncGenerator<CommandOutput> {
    for (let event = await nextEvent(); event !== undefined; event = await nextEvent()) {
      if (event.case === "stdout" || event.case === "stderr") yield { stream: event.case, data: event.value };
    }
  }

  async function write(content: Content): Promise<void> {
    for await (const value of piecesOf(content)) {
      if (ended.aborted) return;
      if (!send({ case: "stdin", value })) await once(requests, "drain", { signal: ended }).catch(() => undefined);
    }
  }

  const closeStdin = (): void => void send({ case: "closeStdin", value: true });
  const started = await nextEvent();
  const commandId = started?.case === "started" ? started.value.commandId : "";

  async function kill(signal = "SIGTERM"): Promise<void> {
    if (ended.aborted) return;
    await connection.once(options, (own) =>
      createClient(GuestService, own.transport).signalCommand({ vm, commandId, signal }, own.options),
    );
  }

  return {
    output: { [Symbol.asyncIterator]: readOutput },
    write,
    closeStdin,
    send: (stdin) => write(stdin).then(closeStdin),
    kill,
    resize: (size) => void send({ case: "resize", value: { ...size } }),
    async wait() {
      for (;;) if ((await nextEvent()) === undefined && outcome !== undefined && "exit" in outcome) return outcome.exit;
    },
    [Symbol.asyncDispose]: async () => call.end(),
  };
}
