/**
 * Carries the clients of one published address into the network. The daemon opens the listening socket on the host and
 * passes it on. The proxy itself runs in the network's namespace, so it cannot reach anything else.
 */
import { createSocket, type RemoteInfo, type Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import { probePort } from "../checks/probes.ts";
import type { Role } from "../programs/role.ts";
import { createMemberChoice, type MemberChoice } from "./member-choice.ts";

export type ProxyEntry = ProxySettings | { readonly kind: "vm"; readonly id: string; readonly address: string };

interface ProxySettings {
  readonly kind: "settings";
  readonly protocol: "tcp" | "udp";
  readonly targetPort: number;
  /** This node's address in the network. Rules treat it as `outside`. */
  readonly source: string;
}

export const proxyResults = ["connected", "retried", "no_member", "unreachable", "limited"] as const;

interface ProxyContext {
  readonly members: MemberChoice;
  readonly tasks: Tasks;
  settings(): ProxySettings;
  count(result: (typeof proxyResults)[number]): void;
}

interface Listener {
  /** A VM has left the service. */
  prune?(): void;
  /** Resolves when the last connection has ended. */
  close(): Promise<void>;
}

const LISTENER_DESCRIPTOR = 4;
/** The VM of a lost node is silent. After this time the next one is tried too, and the first that answers is used. */
const NEXT_ATTEMPT_MS = 250;
const MAXIMUM_ATTEMPTS = 8;
const CONNECT_TIMEOUT_MS = 5_000;
/** Less than the ports that the kernel has for connections to one VM. */
const MAXIMUM_CONNECTIONS = 20_000;
const MAXIMUM_UDP_CLIENTS = 4_096;
const MAXIMUM_QUEUED_DATAGRAMS = 64;
const UDP_IDLE_MS = 60_000;
/** Finds connections whose other end has vanished. */
const STREAM_OPTIONS = { allowHalfOpen: true, noDelay: true, keepAlive: true, keepAliveInitialDelay: 30_000 };

export function createProxy(clock: Clock, tasks: Tasks): Role<ProxyEntry> {
  const members = createMemberChoice(clock);
  const counts: Record<string, number> = {};
  let settings: ProxySettings = { kind: "settings", protocol: "tcp", targetPort: 0, source: "" };
  let listener: Listener | undefined;
  const context: ProxyContext = {
    members,
    tasks,
    settings: () => settings,
    count: (result) => void (counts[result] = (counts[result] ?? 0) + 1),
  };

  /** A VM that refuses the connection is reached, too. Without VMs or with UDP, there is nothing to test. */
  async function reachesMember(): Promise<boolean> {
    const { protocol, targetPort: port, source } = settings;
    const addresses = protocol === "tcp" ? members.next(MAXIMUM_ATTEMPTS) : [];
    const reaches = async (address: string): Promise<boolean> =>
      (await probePort({ address, port, source })) !== "silent";
    const [first, ...others] = addresses;
    if (first === undefined || (await reaches(first))) return true;
    members.avoid(first);
    return (await Promise.all(others.map(reaches))).includes(true);
  }

  return {
    set(key, entry) {
      if (entry?.kind === "settings") settings = entry;
      else members.set(key, entry?.address);
      if (entry === undefined) listener?.prune?.();
    },
    async start() {
      listener = await (settings.protocol === "tcp" ? listenForTcp(context) : listenForUdp(context));
    },
    status: () => ({ counts, problems: [] }),
    answer: async ({ kind }) => (kind === "reach" ? reachesMember() : undefined),
    handOver: async () => listener?.close(),
  };
}

async function listenForTcp(context: ProxyContext): Promise<Listener> {
  const server = createServer({ ...STREAM_OPTIONS, pauseOnConnect: true }, (client) => {
    client.on("error", () => {});
    context.tasks.run({ name: "proxy" }, async () => {
      let member: Socket | undefined;
      try {
        member = await connectToMember(context);
      } finally {
        if (member === undefined) reset(client);
        else join(client, member);
      }
    });
  });
  server.maxConnections = MAXIMUM_CONNECTIONS;
  await once(server.listen({ fd: LISTENER_DESCRIPTOR, backlog: 4096 }), "listening");
  server.on("drop", () => context.count("limited")).on("error", () => context.count("limited"));
  return { close: () => new Promise((resolve) => server.close(() => resolve())) };
}

/** The client's data is sent only after a VM has accepted, so no request is sent twice. */
async function connectToMember({ members, settings, count }: ProxyContext): Promise<Socket | undefined> {
  const addresses = members.next(MAXIMUM_ATTEMPTS);
  if (addresses.length === 0) {
    count("no_member");
    return undefined;
  }
  const { promise, resolve } = Promise.withResolvers<Socket | undefined>();
  const attempts = new Set<Socket>();
  const deadline = setTimeout(() => finish(undefined), CONNECT_TIMEOUT_MS);
  let nextAttempt: NodeJS.Timeout | undefined;
  let triedCount = 0;

  function finish(member: Socket | undefined): void {
    clearTimeout(deadline);
    clearTimeout(nextAttempt);
    for (const socket of attempts) if (socket !== member) socket.destroy();
    attempts.clear();
    count(member === undefined ? "unreachable" : triedCount > 1 ? "retried" : "connected");
    resolve(member);
  }

  function attempt(): void {
    clearTimeout(nextAttempt);
    const address = addresses[triedCount];
    if (address === undefined) return attempts.size === 0 ? finish(undefined) : undefined;
    triedCount += 1;
    const { targetPort, source } = settings();
    const socket = connect({ ...STREAM_OPTIONS, host: address, port: targetPort, localAddress: source });
    const tryNext = (): void => {
      members.avoid(address);
      attempt();
    };
    attempts.add(socket);
    socket.once("connect", () => finish(socket)).on("error", () => attempts.delete(socket) && tryNext());
    nextAttempt = setTimeout(tryNext, NEXT_ATTEMPT_MS);
  }

  attempt();
  return promise;
}

function join(client: Socket, member: Socket): void {
  if (client.destroyed) return reset(member);
  for (const [from, to] of [
    [client, member],
    [member, client],
  ] as const) {
    // A reset tells the other end that the data is incomplete.
    from.on("error", () => reset(to)).pipe(to);
  }
}

function reset(socket: Socket): void {
  // The kernel refuses a reset while the socket is being shut down.
  if (socket.writableEnded) socket.destroy();
  else if (!socket.destroyed) socket.resetAndDestroy();
}

interface UdpSession {
  readonly address: string;
  readonly socket: UdpSocket;
  readonly idle: NodeJS.Timeout;
}

/** A client stays with its VM until it is idle, or the VM leaves the service. */
async function listenForUdp({ members, settings, count }: ProxyContext): Promise<Listener> {
  // The one that was idle for the longest time is first.
  const sessions = new Map<string, UdpSession>();

  function end(key: string): void {
    const session = sessions.get(key);
    sessions.delete(key);
    clearTimeout(session?.idle);
    session?.socket.close();
  }

  function send(socket: UdpSocket, message: Buffer, port: number, address: string): void {
    if (socket.getSendQueueCount() >= MAXIMUM_QUEUED_DATAGRAMS) count("limited");
    else socket.send(message, port, address, (error) => error && count("unreachable"));
  }

  function begin(key: string, client: RemoteInfo): UdpSession | undefined {
    const [address] = members.next(1);
    if (address === undefined) {
      count("no_member");
      return undefined;
    }
    if (sessions.size >= MAXIMUM_UDP_CLIENTS) {
      count("limited");
      end(sessions.keys().next().value ?? "");
    }
    count("connected");
    const idle = setTimeout(() => end(key), UDP_IDLE_MS);
    const socket = createSocket("udp4", (message, from) => {
      if (from.address !== address) return;
      idle.refresh();
      send(listener, message, client.port, client.address);
    });
    socket.on("error", () => end(key)).bind(0, settings().source);
    return { address, socket, idle };
  }

  const listener = createSocket("udp4", (message, client) => {
    // Nobody can be answered at port 0.
    if (client.port === 0) return;
    const key = `${client.address}:${client.port}`;
    const session = sessions.get(key) ?? begin(key, client);
    if (session === undefined) return;
    sessions.delete(key);
    sessions.set(key, session);
    session.idle.refresh();
    send(session.socket, message, settings().targetPort, session.address);
  });
  const listening = once(listener, "listening");
  listener.bind({ fd: LISTENER_DESCRIPTOR });
  await listening;
  listener.on("error", () => {});
  return {
    prune() {
      for (const [key, { address }] of sessions) if (!members.has(address)) end(key);
    },
    async close() {
      for (const key of sessions.keys()) end(key);
      listener.close();
    },
  };
}
