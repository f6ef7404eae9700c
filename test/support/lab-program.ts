/** Runs in a namespace of network-lab.ts. Reads one request from each line of stdin, and answers on stdout. */
import { createSocket } from "node:dgram";
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { createServer as createHttpServer } from "node:http";
import { connect, createServer, isIPv4, type Socket } from "node:net";
import { createInterface } from "node:readline";
import type { RedisCommand, WebRequest } from "./lab-calls.ts";
import type { LoadTarget, startLoad } from "./lab-load.ts";

export interface Target {
  readonly address: string;
  readonly port: number;
  /** Default: chosen by the kernel. */
  readonly from?: string;
  /** Default 10 s. */
  readonly timeoutMs?: number;
}

/** What the server said, the code of the error, or "silent". */
type Answer = Promise<string>;

const DEFAULT_TIMEOUT_MS = 10_000;
/** By name. Servers call theirs "accepted PORT": it is the last one. */
const streams = new Map<string, { readonly socket: Socket; failure?: string }>();

function keep(name: string, socket: Socket): void {
  const stream: { socket: Socket; failure?: string } = { socket };
  streams.set(name, stream);
  socket.on("error", (error: NodeJS.ErrnoException) => (stream.failure = error.code ?? "failed"));
}

/** TCP doubles its pause with each lost packet. */
const CLOSE_TIMEOUT_MS = 150_000;
const halfOpenStreams = new Map<number, PromiseWithResolvers<ReturnType<typeof watch>>>();
const halfOpen = (name = 0) => halfOpenStreams.getOrInsertComputed(name, () => Promise.withResolvers());

function watch(socket: Socket): { readonly socket: Socket; readonly closed: Answer } {
  const closed = once(socket.resume(), "end").then(
    () => "closed",
    (error: NodeJS.ErrnoException) => error.code ?? "failed",
  );
  return { socket, closed };
}

async function nextOf(socket: NodeJS.EventEmitter, event: string, timeoutMs = DEFAULT_TIMEOUT_MS): Answer {
  try {
    return String((await once(socket, event, { signal: AbortSignal.timeout(timeoutMs) }))[0]);
  } catch (error) {
    const { code = "failed" } = error as NodeJS.ErrnoException;
    return code === "ABORT_ERR" ? "silent" : code;
  }
}

let httpStatus: number | undefined;
let load: ReturnType<typeof startLoad> | undefined;
/** Few tests need it, and every namespace would wait for its packages. */
const importLoad = () => import("./lab-load.ts");

interface DnsBehavior {
  /** The addresses of each name. */
  readonly names?: Readonly<Record<string, readonly string[]>>;
  /** The response code for other names. Default: 3, which says that they do not exist. */
  readonly otherwise?: number | "silent";
}

const dnsBehaviors = new Map<string, DnsBehavior>();

function answerDns(query: Buffer, server: string, maximumBytes: number): Buffer | undefined {
  const { names = {}, otherwise = 3 } = dnsBehaviors.get(server) ?? {};
  const end = query.indexOf(0, 12);
  const found =
    names[
      query
        .toString("latin1", 13, end)
        .toLowerCase()
        .replaceAll(/[^\w-]/g, ".")
    ];
  const code = found === undefined ? otherwise : 0;
  if (code === "silent") return undefined;
  const all = query[end + 2] === 1 ? (found ?? []) : [];
  const shown = end + 5 + 16 * all.length > maximumBytes ? [] : all;
  const header = [...query.subarray(0, 2), shown === all ? 0x85 : 0x87, 0x80 + code, 0, 1, 0, shown.length, 0, 0, 0, 0];
  const records = shown.flatMap((text) => [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, ...text.split(".").map(Number)]);
  return Buffer.from([...header, ...query.subarray(12, end + 5), ...records]);
}

interface DnsQuestion {
  readonly name: string;
  readonly server: string;
  readonly type?: "A" | "AAAA";
  /** The query is not repeated, so a lost one shows. */
  readonly isOnce?: boolean;
}

function writeQuery(name: string): readonly number[] {
  const labels = [...name.split("."), ""].flatMap((label) => [label.length, ...Buffer.from(label)]);
  return [0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, ...labels, 0, 1, 0, 1];
}

const actions = {
  /** An address for a name, or a name for an address. Otherwise, the code of the error. */
  async lookUp({ name, server, type = "A", isOnce = false }: DnsQuestion): Answer {
    const resolver = new Resolver(isOnce ? { timeout: DEFAULT_TIMEOUT_MS, tries: 1 } : { timeout: 1_000, tries: 4 });
    resolver.setServers([server]);
    const found = isIPv4(name) ? resolver.reverse(name) : resolver.resolve(name, type);
    return found.then(String, (error: NodeJS.ErrnoException) => error.code ?? "failed");
  },

  /** The last four bytes of the answer, which are the address if it has one. */
  async lookUpOverTcp({ name, server }: { readonly name: string; readonly server: string }): Answer {
    const query = writeQuery(name);
    const socket = connect(53, server).end(Buffer.from([0, query.length, ...query]));
    return Buffer.concat(await Array.fromAsync<Buffer>(socket))
      .subarray(-4)
      .join(".");
  },

  /** Asks for `count` names below `name`, and waits for no answer. */
  async floodDns({ name, server, count }: DnsQuestion & { readonly count: number }): Promise<void> {
    await using socket = createSocket("udp4");
    for (let index = 0; index < count; index++)
      await new Promise((sent) => socket.send(Buffer.from(writeQuery(`${index}.${name}`)), 53, server, sent));
  },

  /** A name server over UDP and TCP. A second call changes what it does. */
  async serveDns({ address, ...behavior }: DnsBehavior & { readonly address: string }): Promise<void> {
    const isFirst = !dnsBehaviors.has(address);
    dnsBehaviors.set(address, behavior);
    if (!isFirst) return;
    const udp = createSocket(isIPv4(address) ? "udp4" : "udp6", (query, from) => {
      const reply = answerDns(query, address, 512);
      if (reply !== undefined) udp.send(reply, from.port, from.address);
    });
    const tcp = createServer((socket) => {
      socket.on("error", () => {});
      socket.on("data", (data: Buffer) => {
        const reply = answerDns(data.subarray(2), address, 65_535);
        if (reply !== undefined) socket.write(Buffer.from([reply.length >> 8, reply.length & 255, ...reply]));
      });
    });
    await Promise.all([once(udp.bind(53, address), "listening"), once(tcp.listen(53, address), "listening")]);
  },

  serveCalls: async () => (await import("./lab-calls.ts")).serveCalls(),
  makeCall: async (call: WebRequest | RedisCommand) => (await import("./lab-calls.ts")).makeCall(call),
  serveWeb: async ({ port }: { readonly port: number }) => (await importLoad()).serveWeb(port),
  async startLoad(target: LoadTarget): Promise<void> {
    load = (await importLoad()).startLoad(target);
    await load.whenBegun();
  },
  finishDownloads: async () => load?.finishDownloads(),
  stopLoad: async () => load?.stop(),

  /** Later sockets belong to this group. */
  async setGroup({ groupId }: { readonly groupId: number }): Promise<void> {
    process.setegid?.(groupId);
  },

  /** A second call changes the status. */
  async serveHttp({ port, status }: { readonly port: number; readonly status: number }): Promise<void> {
    const isFirst = httpStatus === undefined;
    httpStatus = status;
    const server = createHttpServer((_, response) => response.writeHead(httpStatus ?? 500).end());
    if (isFirst) await once(server.listen(port), "listening");
  },

  /** Sends `count` datagrams to one port. Default content: a word. */
  async flood({
    address,
    port,
    count,
    hex,
  }: Target & { readonly count: number; readonly hex?: string }): Promise<void> {
    await using socket = createSocket("udp4");
    const data = hex === undefined ? "hello" : Buffer.from(hex, "hex");
    for (let index = 0; index < count; index++) await new Promise((sent) => socket.send(data, port, address, sent));
  },

  /** Greets TCP and UDP clients with `name` and their address. Over TCP, it then answers "ping" with "pong". */
  async serve({ name, port }: { readonly name: string; readonly port: number }): Promise<void> {
    const server = createServer((socket) => {
      keep(`accepted ${port}`, socket);
      socket.write(`${name} sees ${socket.remoteAddress}`);
      socket.on("data", (data) => void (String(data) === "ping" && socket.write("pong")));
    });
    const udp = createSocket("udp4", (_, from) => udp.send(`${name} sees ${from.address}`, from.port, from.address));
    await Promise.all([once(server.listen(port, "0.0.0.0"), "listening"), once(udp.bind(port), "listening")]);
  },

  /** Opens a TCP connection. With a name, it stays open for `ping`. */
  async tcp({ address, port, from, timeoutMs, name }: Target & { readonly name?: string }): Answer {
    const socket = connect({ host: address, port, ...(from === undefined ? {} : { localAddress: from }) });
    keep(name ?? "", socket);
    const greeting = await nextOf(socket, "data", timeoutMs);
    if (name === undefined) socket.destroy();
    else socket.on("data", (data) => void (String(data) === "ping" && socket.write("pong")));
    return greeting;
  },

  /**
   * Accepts connections for `close` and `closed`. Their name is the port of their client, so each port is used once.
   * With SYN cookies, Linux 6.18 can take a repeated last ACK of a closed connection for the end of a new handshake. No
   * client has that second connection or would ever close it, so it is reset.
   */
  async accept({ port }: { readonly port: number }): Promise<void> {
    const usedPorts = new Set<number | undefined>();
    const server = createServer({ allowHalfOpen: true }, (socket) => {
      const name = socket.remotePort;
      if (usedPorts.has(name)) socket.resetAndDestroy();
      else halfOpen(name).resolve(watch(socket));
      usedPorts.add(name);
    });
    await once(server.listen(port, "0.0.0.0"), "listening");
  },

  /** The other end of `accept`. It does not wait for an answer. */
  async dial({ address, port, name }: Target & { readonly name: number }): Promise<void> {
    halfOpen(name).resolve(watch(connect({ host: address, port, localPort: name, allowHalfOpen: true })));
  },

  /** Closes this end's direction. */
  async close({ name }: { readonly name: number }): Promise<void> {
    (await halfOpen(name).promise).socket.end();
  },

  /** "closed" when the other end has closed its direction. */
  async closed({ name }: { readonly name: number }): Answer {
    const closed = halfOpen(name).promise.then((stream) => stream.closed);
    return Promise.race([closed, once(AbortSignal.timeout(CLOSE_TIMEOUT_MS), "abort").then(() => "silent")]);
  },

  /** Sends data to each TCP client until it leaves. */
  async pour({ address, port }: Target): Promise<void> {
    const data = Buffer.alloc(2 ** 20);
    const server = createServer((socket) => {
      const next = (error?: Error | null): void => void (error ?? socket.write(data, next));
      socket.on("error", () => undefined).write(data, next);
    });
    await once(server.listen(port, address), "listening");
  },

  /** Returns to each TCP client what it sends. */
  async mirror({ port }: Target): Promise<void> {
    await once(createServer((socket) => socket.on("error", () => undefined).pipe(socket)).listen(port), "listening");
  },

  /** Returns how many of the bytes have come back. */
  async sendToMirror({ address, port, bytes }: Target & { readonly bytes: number }): Promise<number> {
    const chunks = await Array.fromAsync<Buffer>(connect(port, address).end(Buffer.alloc(bytes))).catch(() => []);
    return Buffer.concat(chunks).length;
  },

  /** Reads so much from `pour`. */
  async drain({ address, port, bytes }: Target & { readonly bytes: number }): Promise<void> {
    let left = bytes;
    const callback = (length: number): boolean => (left -= length) > 0 || !socket.destroy();
    const socket: Socket = connect({ host: address, port, onread: { buffer: Buffer.alloc(2 ** 20), callback } });
    await once(socket, "close");
    if (left > 0) throw new Error(`${left} bytes are missing`);
  },

  /** Over an open connection, from either end. */
  async ping({ name, timeoutMs }: { readonly name: string; readonly timeoutMs?: number }): Answer {
    const stream = streams.get(name);
    if (stream === undefined || stream.failure !== undefined) return stream?.failure ?? "unknown";
    stream.socket.write("ping");
    return nextOf(stream.socket, "data", timeoutMs);
  },

  /** Sends nothing, and resolves when the connection fails. */
  async failure({
    name,
    timeoutMs = CLOSE_TIMEOUT_MS,
  }: {
    readonly name: string;
    readonly timeoutMs?: number;
  }): Answer {
    const stream = streams.get(name);
    if (stream === undefined || stream.socket.destroyed) return stream?.failure ?? "closed";
    return (await nextOf(stream.socket, "close", timeoutMs)) === "silent" ? "silent" : (stream.failure ?? "closed");
  },

  async udp(request: Target & { readonly ownPort?: number; readonly text?: string }): Answer {
    const { address, port, from, timeoutMs, ownPort = 0, text = "hello" } = request;
    await using socket = createSocket("udp4");
    await once(socket.bind(ownPort, from), "listening");
    socket.connect(port, address, () => socket.send(text));
    return await nextOf(socket, "message", timeoutMs);
  },

  /** Returns each datagram, followed by `name` and the port that it came from. */
  async echoUdp({ name, port }: { readonly name: string; readonly port: number }): Promise<void> {
    const udp = createSocket("udp4", (data, from) =>
      udp.send(`${data.toString()} ${name}:${from.port}`, from.port, from.address),
    );
    await once(udp.bind(port), "listening");
  },

  /** Tries to share a UDP port as this user, with each option that allows that. Returns the results. */
  async shareUdpPort({ address, port, userId }: Target & { readonly userId: number }): Promise<readonly string[]> {
    const results: string[] = [];
    process.seteuid?.(userId);
    for (const options of [{ reuseAddr: true }, { reusePort: true }]) {
      await using socket = createSocket({ type: "udp4", ...options });
      results.push(await nextOf(socket.bind(port, address), "listening"));
    }
    process.seteuid?.(0);
    return results;
  },

  /** Sends one datagram, if the firewall lets it. Default user: root. */
  async send({ address, port, from, hex, userId = 0 }: Target & { hex: string; userId?: number }): Promise<void> {
    await using socket = createSocket("udp4");
    process.seteuid?.(userId);
    await once(socket.bind(0, from), "listening");
    process.seteuid?.(0);
    await new Promise((sent) => socket.send(Buffer.from(hex, "hex"), port, address, sent));
  },

  /** Sends a datagram to each of `count` ports, beginning with `port`. Each one is a new connection. */
  async scatter({ address, port, count }: Target & { readonly count: number }): Promise<void> {
    await using socket = createSocket("udp4");
    for (let index = 0; index < count; index++) {
      await new Promise((resolve) => socket.send("hello", port + index, address, resolve));
    }
  },
};

export type LabActions = typeof actions;

process.stdout.write("ready\n");
for await (const line of createInterface({ input: process.stdin })) {
  const { id, action, request } = JSON.parse(line) as { id: number; action: keyof LabActions; request: never };
  void actions[action](request).then((result) => process.stdout.write(`${JSON.stringify({ id, result })}\n`));
}
