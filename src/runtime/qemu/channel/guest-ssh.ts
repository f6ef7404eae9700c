/**
 * One connection to the guest's own SSH server, through two hooks of its agent. So ssh works without a network, with the
 * guest's users, keys and settings.
 *
 * The output begins with `blixard-ssh 1 user=NAME [command-bytes=LIMIT] TYPE=KEY…`. The SSH protocol allows such lines,
 * and clients skip them. The server only starts when the caller sends data, not for one that just reads this line.
 */
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { MachineConsole } from "../../runtime.ts";
import type { AgentStream } from "./agent-stream.ts";
import { interrupted } from "./channel-errors.ts";
import { type OpenStream, readStart } from "./guest-commands.ts";

const MAXIMUM_GREETING_BYTES = 8 * 1024;

/** @throws BlixardError GUEST_CHANNEL_UNAVAILABLE if the guest has no SSH server; the errors of `open` */
export async function connectSsh(open: OpenStream, signal: AbortSignal): Promise<MachineConsole> {
  const disposed = new AbortController();
  const ended = AbortSignal.any([signal, disposed.signal]);

  async function startHook(name: string): Promise<AgentStream> {
    const stream = await open({ kind: "process", words: ["hook", name] }, ended);
    stream.errorOutput.resume();
    return stream;
  }

  const description = await startHook("describe-ssh");
  const [greeting = ""] = (await readStart(description.output, MAXIMUM_GREETING_BYTES)).split(/[\r\n]/);
  await description.result;
  if (greeting === "") {
    throw new BlixardError("GUEST_CHANNEL_UNAVAILABLE", "the guest has no SSH server", {
      hint: "Install one, or use `blixard vm exec`, which needs none.",
    });
  }

  const wanted = Promise.withResolvers<void>();
  const server = unlessAborted(wanted.promise, ended).then(() => startHook("serve-ssh"));
  // Those who read or write get its error.
  server.catch(() => undefined);

  async function* read(): AsyncGenerator<Uint8Array> {
    yield Buffer.from(`blixard-ssh 1 ${greeting}\r\n`);
    try {
      const stream = await server;
      yield* stream.output as AsyncIterable<Buffer>;
      if (stream.failure !== undefined) await stream.result;
    } catch (error) {
      if (!ended.aborted) throw error;
    }
  }

  return {
    output: read(),
    async write(data) {
      wanted.resolve();
      const { input } = await server;
      await new Promise((resolve) => input.write(data, resolve));
    },
    [Symbol.asyncDispose]: async () => disposed.abort(interrupted("the client has left")),
  };
}
