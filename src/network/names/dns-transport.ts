/** Receives and sends DNS messages over UDP and TCP, with limits on what a client can keep open. */
import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { once, setMaxListeners } from "node:events";
import { connect, createServer, isIPv6, type Socket } from "node:net";
import type { Clock } from "#base/clock.ts";
import type { Shares } from "#base/shares.ts";
import type { Tasks } from "#base/tasks.ts";
import { atMost } from "#base/waiting.ts";
import { isAnswerTo } from "./dns-message.ts";

interface DnsServerOptions {
  /** An address, or the descriptors of sockets that are open. */
  readonly at: string | { readonly tcp: number; readonly udp: number };
  /** The holders are the addresses of clients. */
  readonly connections: Shares;
  readonly tasks: Tasks;
  /** Undefined: the client gets no answer. @param exchange uses the protocol that the client has used */
  answer(message: Buffer, client: string, exchange: Exchange): Promise<Buffer | undefined>;
  onLimited(): void;
}

const DNS_PORT = 53;
/** Less than the 5 seconds that clients wait. */
const FORWARD_TIMEOUT_MS = 4_000;
const QUERIES_PER_CONNECTION = 100;
const CONNECTION_IDLE_MS = 10_000;

/** Returns a function that closes the ports. @throws errors of the sockets */
export async function serveDns(options: DnsServerOptions): Promise<() => void> {
  const { at, connections, tasks } = options;

  async function serveConnection(socket: Socket): Promise<void> {
    const client = socket.remoteAddress ?? "";
    using share = connections.take(client);
    if (share === undefined) return options.onLimited();
    socket.setTimeout(CONNECTION_IDLE_MS, () => socket.destroy());
    let count = 0;
    for await (const message of readMessages(socket)) {
      if (++count > QUERIES_PER_CONNECTION) return options.onLimited();
      const answer = await options.answer(message, client, exchangeOverTcp);
      if (answer === undefined) return;
      await new Promise((resolve) => socket.write(withLength(answer), resolve));
    }
  }

  const udp = createSocket("udp4", (message, { address, port }) => {
    tasks.run({ name: "name_server" }, async () => {
      const answer = await options.answer(message, address, exchangeOverUdp);
      if (answer !== undefined) send(udp, answer, port, address);
    });
  });
  const tcp = createServer({ allowHalfOpen: true }, (socket) => {
    const close = (): void => void socket.destroy();
    serveConnection(socket.on("error", close)).then(close, close);
  });
  const listening = Promise.all([once(udp, "listening"), once(tcp, "listening")]);
  udp.bind(typeof at === "string" ? { address: at, port: DNS_PORT } : { fd: at.udp });
  tcp.listen(typeof at === "string" ? { host: at, port: DNS_PORT } : { fd: at.tcp });
  await listening;
  for (const server of [udp, tcp]) server.on("error", () => {});
  return () => [udp, tcp].forEach((server) => server.close());
}

/** Returns undefined if `ask` fails or takes too long. Its signal is aborted afterwards. */
export async function askWithinTime(
  clock: Clock,
  ask: (signal: AbortSignal) => Promise<Buffer | undefined>,
): Promise<Buffer | undefined> {
  const done = new AbortController();
  // A search opens a socket for each domain and server.
  setMaxListeners(0, done.signal);
  const answer = await atMost(clock, FORWARD_TIMEOUT_MS, ask(done.signal)).catch(() => undefined);
  done.abort();
  return answer;
}

/** A client that has gone, or that sent from port 0, gets no answer. */
export function send(socket: UdpSocket, message: Buffer, port: number, address: string): void {
  try {
    socket.send(message, port, address, () => {});
  } catch {
    // Nobody waits for it.
  }
}

/** Sends a query, and returns the answer. `signal` closes the socket. */
export type Exchange = (query: Buffer, server: string, signal: AbortSignal) => Promise<Buffer | undefined>;

/** Each query has its own socket, and so a random port (RFC 5452). */
export const exchangeOverUdp: Exchange = (query, server, signal) =>
  new Promise((resolve, reject) => {
    const socket = createSocket({ type: isIPv6(server) ? "udp6" : "udp4", signal }).on("error", reject);
    socket
      .on("message", (answer) => isAnswerTo(query, answer) && resolve(answer))
      .on("close", () => resolve(undefined));
    socket.once("connect", () => socket.send(query, (error) => error && reject(error))).connect(DNS_PORT, server);
  });

export const exchangeOverTcp: Exchange = async (query, server, signal) => {
  const socket = connect({ host: server, port: DNS_PORT, signal }).on("error", () => {});
  socket.write(withLength(query));
  for await (const answer of readMessages(socket)) if (isAnswerTo(query, answer)) return answer;
  return undefined;
};

/** Over TCP, each message begins with its length (RFC 1035, section 4.2.2). */
async function* readMessages(socket: Socket): AsyncGenerator<Buffer> {
  let rest = Buffer.alloc(0);
  for await (const chunk of socket as AsyncIterable<Buffer>) {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= 2 && rest.length >= 2 + rest.readUInt16BE(0)) {
      const end = 2 + rest.readUInt16BE(0);
      yield rest.subarray(2, end);
      rest = rest.subarray(end);
    }
  }
}

function withLength(message: Buffer): Buffer {
  return Buffer.concat([Buffer.from([message.length >> 8, message.length & 255]), message]);
}
