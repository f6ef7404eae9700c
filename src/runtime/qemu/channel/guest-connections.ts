/** Carries TCP connections of the guest: those to its own ports, and those that its programs open to the OTLP ports. */
import { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { createSlots } from "#base/slots.ts";
import { pause } from "#base/waiting.ts";
import { type AgentSession, streamLimits } from "./agent-port.ts";
import type { AgentStream } from "./agent-stream.ts";
import { interrupted } from "./channel-errors.ts";
import type { OpenStream } from "./guest-commands.ts";

/** Limits what a guest costs that connects without end. */
const ACCEPT_INTERVAL_MS = 5;

/** It counts among the guest's commands, because a user has asked for it. */
export async function connectPort(open: OpenStream, port: number, signal: AbortSignal): Promise<Duplex> {
  const words = ["connect", String(port)];
  const stream = await open({ kind: "process", words, subjects: { port: `port ${port}` } }, signal);
  await stream.started;
  return toDuplex(stream);
}

/**
 * The node asks for one connection at a time, so a guest cannot make it hold more than it wants. The others wait in the
 * guest's kernel. It resolves when the session has ended.
 */
export async function acceptConnections(
  session: AgentSession,
  listener: (connection: Duplex) => void,
  clock: Clock,
): Promise<void> {
  const slots = createSlots(streamLimits.connection);
  do {
    const accepted = Promise.withResolvers<unknown>();
    const serve = async (): Promise<void> => {
      const stream = session.open({ kind: "connection", words: ["accept"] });
      await stream.started;
      const connection = toDuplex(stream);
      // The stream's end would be too early: its last bytes may wait for the listener much longer.
      const closed = new Promise((resolve) => connection.once("close", resolve));
      listener(connection);
      accepted.resolve(undefined);
      await closed;
    };
    slots.run(session.signal, serve).then(accepted.resolve, accepted.resolve);
    await accepted.promise;
  } while (await pause(clock, ACCEPT_INTERVAL_MS, session.signal));
}

function toDuplex(stream: AgentStream): Duplex {
  const { input, output } = stream;
  const connection = new Duplex({
    // Data waits in the stream's lane, which joins small pieces.
    readableHighWaterMark: 1,
    read: () => void output.resume(),
    write: (data: Buffer, _, done) => void input.write(data, done),
    final: (done) => void input.end(done),
    destroy(error, done) {
      stream.close(error ?? interrupted("the node has closed it"));
      done(error);
    },
  });
  output.on("data", (data: Buffer) => connection.push(data) || output.pause());
  output.once("end", () => stream.failure === undefined && connection.push(null));
  stream.result.catch((error: Error) => connection.destroy(error));
  return connection;
}
