/**
 * DNS and DHCP for the guests of one network. The kernel limits the packets of each guest before they arrive here. This
 * file limits what a guest can keep open: connections, and queries that wait for the upstream server.
 */
import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import { atMost } from "#base/waiting.ts";
import { gatewayOf } from "#model/address-range.ts";
import { answerDhcp, type DhcpResult } from "./dhcp-message.ts";
import { readDnsQuery, responseCodes, writeDnsAnswer } from "./dns-message.ts";
import type { Zone } from "./zone.ts";

export const dnsResults = ["answered", "unknown", "forwarded", "failed", "limited", "malformed"] as const;
export const dhcpResults = ["answered", "refused", "ignored", "unknown", "malformed"] as const;

export interface NameServerOptions {
  readonly zone: Zone;
  readonly clock: Clock;
  readonly tasks: Tasks;
  onDns(result: (typeof dnsResults)[number]): void;
  onDhcp(result: DhcpResult["kind"]): void;
}

const ports = { dns: 53, dhcpServer: 67, dhcpClient: 68 };
/** Less than the 5 seconds that clients wait. */
const FORWARD_TIMEOUT_MS = 4_000;
const FORWARDS_PER_GUEST = 128;
const CONNECTIONS_PER_GUEST = 16;
const QUERIES_PER_CONNECTION = 100;
const CONNECTION_IDLE_MS = 10_000;

/** Returns a function that closes the ports. @throws errors of the sockets */
export async function startNameServer({ zone, clock, tasks, onDns, onDhcp }: NameServerOptions): Promise<() => void> {
  const takeForward = createShares(FORWARDS_PER_GUEST);
  const takeConnection = createShares(CONNECTIONS_PER_GUEST);

  /** Undefined: the guest gets no answer. */
  async function answerDns(message: Buffer, guest: string, exchange: Exchange): Promise<Buffer | undefined> {
    const query = readDnsQuery(message);
    if (query === undefined) {
      onDns("malformed");
      return undefined;
    }
    const resolution = zone.resolve(query);
    if (resolution.kind === "found") {
      onDns("answered");
      return writeDnsAnswer(query, responseCodes.noError, resolution.record);
    }
    if (resolution.kind === "unknown") {
      onDns("unknown");
      return writeDnsAnswer(query, responseCodes.noSuchName);
    }
    using share = takeForward(guest);
    if (share === undefined) {
      onDns("limited");
      return undefined;
    }
    const done = new AbortController();
    const exchanged = exchange(message, resolution.upstream, done.signal);
    const answer = await atMost(clock, FORWARD_TIMEOUT_MS, exchanged).catch(() => undefined);
    done.abort();
    onDns(answer === undefined ? "failed" : "forwarded");
    return answer ?? writeDnsAnswer(query, responseCodes.serverFailure);
  }

  async function serveConnection(socket: Socket): Promise<void> {
    const guest = socket.remoteAddress ?? "";
    using share = takeConnection(guest);
    if (share === undefined) return onDns("limited");
    socket.setTimeout(CONNECTION_IDLE_MS, () => socket.destroy());
    let count = 0;
    for await (const message of readMessages(socket)) {
      if (++count > QUERIES_PER_CONNECTION) return onDns("limited");
      const answer = await answerDns(message, guest, exchangeOverTcp);
      if (answer === undefined) return;
      await new Promise((resolve) => socket.write(withLength(answer), resolve));
    }
  }

  const gateway = gatewayOf(zone.settings.range);
  const udp = createSocket("udp4", (message, { address, port }) => {
    tasks.run({ name: "name_server" }, async () => {
      const answer = await answerDns(message, address, exchangeOverUdp);
      if (answer !== undefined) send(udp, answer, port, address);
    });
  });
  const tcp = createServer({ allowHalfOpen: true }, (socket) => {
    const close = (): void => void socket.destroy();
    serveConnection(socket.on("error", close)).then(close, close);
  });
  const dhcp = createSocket("udp4", (message) => {
    const result = answerDhcp(message, zone);
    onDhcp(result.kind);
    if ("reply" in result) send(dhcp, result.reply, ports.dhcpClient, result.address);
  });
  const servers = [udp.bind(ports.dns, gateway), tcp.listen(ports.dns, gateway), dhcp.bind(ports.dhcpServer)];
  await Promise.all(servers.map((server) => once(server, "listening")));
  for (const server of servers) server.on("error", () => {});
  return () => servers.forEach((server) => server.close());
}

/** A guest that has gone, or that sent from port 0, gets no answer. */
function send(socket: UdpSocket, message: Buffer, port: number, address: string): void {
  try {
    socket.send(message, port, address, () => {});
  } catch {
    // Nobody waits for it.
  }
}

/** Returns a function that takes one share of a guest. Undefined: the guest has all of its shares. */
function createShares(maximum: number): (guest: string) => Disposable | undefined {
  const taken = new Map<string, number>();
  return (guest) => {
    const count = taken.get(guest) ?? 0;
    if (count >= maximum) return undefined;
    taken.set(guest, count + 1);
    return {
      [Symbol.dispose]() {
        const left = (taken.get(guest) ?? 1) - 1;
        if (left === 0) taken.delete(guest);
        else taken.set(guest, left);
      },
    };
  };
}

/** Sends a query, and returns the answer. `signal` closes the socket. */
type Exchange = (query: Buffer, server: string, signal: AbortSignal) => Promise<Buffer | undefined>;

/** Each query has its own socket, and so a random port (RFC 5452). */
const exchangeOverUdp: Exchange = (query, server, signal) =>
  new Promise((resolve, reject) => {
    const socket = createSocket({ type: "udp4", signal }, resolve).on("error", reject);
    socket.once("connect", () => socket.send(query, (error) => error && reject(error))).connect(ports.dns, server);
  });

const exchangeOverTcp: Exchange = async (query, server, signal) => {
  const socket = connect({ host: server, port: ports.dns, signal }).on("error", () => {});
  socket.write(withLength(query));
  for await (const answer of readMessages(socket)) return answer;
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
