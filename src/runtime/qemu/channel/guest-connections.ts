/**
 * Accepts the connections that programs in the guest open to the agent's OTLP ports. The node asks for one at a time,
 * so a guest cannot make it hold more than it wants. The others wait in the guest's kernel.
 */
import { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { createSlots } from "#base/slots.ts";
import { pause } from "#base/waiting.ts";
import { type AgentSession, streamLimits } from "./agent-port.ts";
import type { AgentStream } from "./agent-stream.ts";
import { interrupted } from "./channel-errors.ts";

/** Limits what a guest costs that connects without end. */
const ACCEPT_INTERVAL_MS = 5;

/** Resolves when the session has ended. */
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
