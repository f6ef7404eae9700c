/**
 * Opens the connection to a node: over its Unix socket, over TCP with a token, or over TLS with a certificate. Every call
 * is a span in the command's trace. Interrupted calls are repeated on a new connection.
 */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { getOption } from "@bufbuild/protobuf";
import { Code, ConnectError, type Interceptor, type Transport } from "@connectrpc/connect";
import { rules } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { BlixardError, messageOf } from "#base/errors.ts";
import { NOT_NEEDED, succeeds } from "#base/waiting.ts";
import { formatSocketAddress } from "#base/url-parts.ts";
import { fillProject } from "#view/project-field.ts";
import { type OldData, readOldData } from "#wire/data-time.ts";
import { readRefusedKeysHeader, readServersHeader } from "#wire/servers-header.ts";
import { type CalledServer, type CallSpan, type CommandTrace, traceOfCall } from "../trace/command-trace.ts";
import type { ClusterServers } from "./cluster-socket.ts";
import type { NodeAddress } from "./find-node.ts";
import { endStreamsOfFrozenNode } from "./frozen-node.ts";
import { LightHeaders } from "./light-headers.ts";
import { createNodeTransport, type HttpProtocol, systemOf } from "./node-transport.ts";
import { createRepeatingTransport, type Reconnectable } from "./repeating-transport.ts";

/** Deadline of unary calls. */
const UNARY_TIMEOUT_MS = 30_000;

export interface OpenConnection extends Transport, Disposable {
  changeServer(): void;
}

export interface ConnectionRules {
  /** An answer shows the cluster as it was at an earlier time. */
  readonly onOutdated?: (old: OldData) => void;
  /** A stream fails when its node has been frozen for this long. Without it, the stream waits. */
  readonly silenceLimitMs?: () => number;
}

/** @param interrupted aborted when the user does not want to wait for the connection any longer */
export async function openConnection(
  first: NodeAddress,
  trace: CommandTrace,
  { onOutdated = () => undefined, silenceLimitMs }: ConnectionRules,
  interrupted: AbortSignal,
): Promise<OpenConnection> {
  // This must happen before Connect creates its first headers.
  globalThis.Headers = LightHeaders;
  const connections = new DisposableStack();
  const closing = new AbortController();
  connections.defer(() => closing.abort());

  const { project } = first;
  let address = first;
  /** The list that the last response has led to. */
  let followed = "";
  /** Servers of a login, as `host:port`. */
  let connected: string | undefined;
  let avoided: string | undefined;

  /** The server that answers comes first, so that later commands do not wait for a lost one. */
  async function followServers(called: CalledServer, header: Headers): Promise<void> {
    const present = readServersHeader(header);
    const keys = readRefusedKeysHeader(header);
    if (address.kind !== "cluster" || address.saveServers === undefined || present.length === 0) return;
    const answering = formatSocketAddress({ host: called.address, port: called.port ?? 0 });
    const list = [...new Set([answering, ...present.toSorted()])];
    if ([list, keys].join() === followed) return;
    followed = [list, keys].join();
    // The files may be read-only, as in a container. The command works all the same.
    const known = [...list, ...address.servers];
    const servers = await address.saveServers(list, keys).catch(() => [...new Set(known)]);
    address = { ...address, servers, ...(keys.length === 0 ? {} : { refusedKeys: keys }) };
  }

  function connectTo(opened: OpenAddress): Reconnectable {
    const { baseUrl, server, socket } = opened;
    connected = opened.listedAs;
    if (address.kind === "cluster" && opened.trust !== undefined) address = { ...address, trust: opened.trust };
    const readClusterHeaders: Interceptor = (next) => async (request) => {
      const response = await next(request);
      const old = readOldData(response.header);
      if (old !== undefined) onOutdated(old);
      await followServers(server, response.header);
      return response;
    };
    const interceptors = [
      readClusterHeaders,
      tracingInterceptor(trace, server),
      ...(project === undefined ? [] : [fillProject(project)]),
      ...(address.kind === "tcp" && address.token !== undefined ? [tokenInterceptor(address.token.reveal())] : []),
      ...(opened.signers ?? []),
    ];
    const options = { baseUrl, interceptors, defaultTimeoutMs: UNARY_TIMEOUT_MS, open: firstOr(opened) };
    connections.defer(() => socket?.destroy());
    const plain = connections.use(createNodeTransport(options));
    const transport = silenceLimitMs ? endStreamsOfFrozenNode(plain, silenceLimitMs, closing.signal) : plain;
    return { transport, reconnect: socket === undefined ? () => Promise.resolve(undefined) : reconnect };
  }

  async function reconnect(signal: AbortSignal): Promise<Reconnectable | undefined> {
    const next = await openAddress(address, signal, avoided).catch((error: unknown) => {
      if (signal.aborted || error instanceof BlixardError) return undefined;
      throw error;
    });
    if (next?.socket === undefined) return undefined;
    if (!signal.aborted) return connectTo(next);
    next.socket.destroy();
    return undefined;
  }

  const transport = createRepeatingTransport(connectTo(await openAddress(address, interrupted)), {
    defaultTimeoutMs: UNARY_TIMEOUT_MS,
    closed: closing.signal,
  });
  return {
    ...transport,
    changeServer() {
      avoided = connected;
      transport.abandon();
    },
    [Symbol.dispose]: () => connections.dispose(),
  };
}

function tokenInterceptor(token: string): Interceptor {
  return (next) => (request) => {
    request.header.set("authorization", `Bearer ${token}`);
    return next(request);
  };
}

interface OpenAddress {
  readonly baseUrl: string;
  readonly server: CalledServer;
  /** The server's entry in the list of a login. */
  readonly listedAs?: string;
  /** The certificates of a login. They have changed if the cluster has replaced its authority. */
  readonly trust?: ClusterServers["trust"];
  /** An open connection for the first call. It is undefined if nobody has tried whether the node answers. */
  readonly socket: Socket | undefined;
  /** They sign the calls of a login. */
  readonly signers?: readonly Interceptor[];
  /** Opens another connection. */
  readonly open: (protocol: HttpProtocol) => Socket;
}

async function openAddress(address: NodeAddress, signal: AbortSignal, avoided?: string): Promise<OpenAddress> {
  switch (address.kind) {
    case "unix": {
      const { path } = address;
      const server: CalledServer = { transport: "unix", address: path };
      const socket = connect(path);
      const listens = await succeeds(once(socket, "connect"));
      return { baseUrl: "http://localhost", server, socket: listens ? socket : undefined, open: () => connect(path) };
    }
    case "tcp": {
      const { hostname, port } = new URL(address.url);
      const server = { transport: "tcp", address: hostname.replace(/^\[|\]$/g, ""), port: Number(port || 80) } as const;
      const open = (): Socket => connect(server.port, server.address);
      return { baseUrl: address.url, server, socket: undefined, open };
    }
    case "cluster": {
      const { avoidServer, connectToCluster } = await import("./cluster-socket.ts");
      const opened = await connectToCluster(avoidServer(address, avoided), Date.now, signal);
      const { host, port } = opened.address;
      return { ...opened, server: { transport: "tcp", address: host, port }, listedAs: opened.server };
    }
  }
}

/**
 * First returns the open connection, if it is for this protocol, then new ones. The node closes a connection that is
 * not used soon, and a call on a closed one would get neither an answer nor an error.
 */
function firstOr({ socket, open }: OpenAddress): (protocol: HttpProtocol) => Socket {
  let first = socket;
  const forget = (): void => (first = undefined);
  socket?.on("error", forget).once("end", forget).once("close", forget);
  return (protocol) => {
    if (first === undefined || ("alpnProtocol" in first && first.alpnProtocol !== protocol)) return open(protocol);
    const connection = first;
    first = undefined;
    return connection;
  };
}

function tracingInterceptor(trace: CommandTrace, server: CalledServer): Interceptor {
  return (next) => async (request) => {
    if (getOption(request.method, rules).untraced || request.service.name === "Health") return next(request);
    const method = `${request.service.typeName}/${request.method.name}`;
    const span = (request.contextValues.get(traceOfCall) ?? trace).startCall(method, server, systemOf(request.method));
    for (const [name, value] of Object.entries(span.headers)) request.header.set(name, value);
    try {
      const response = await next(request);
      if (response.stream) return { ...response, message: endingSpan(response.message, span, request.signal) };
      span.end({ status: "OK" });
      return response;
    } catch (error) {
      endWithError(span, error);
      throw error;
    }
  };
}

/** The span ends when the last message was read or the caller stops reading. */
async function* endingSpan<T>(messages: AsyncIterable<T>, span: CallSpan, signal: AbortSignal): AsyncGenerator<T> {
  try {
    yield* messages;
  } catch (error) {
    if (signal.reason !== NOT_NEEDED) endWithError(span, error);
    throw error;
  } finally {
    span.end({ status: "OK" });
  }
}

function endWithError(span: CallSpan, error: unknown): void {
  const name = Code[ConnectError.from(error).code] ?? "Unknown";
  // Connect's `InvalidArgument` is `INVALID_ARGUMENT` in gRPC.
  const status = name === "Canceled" ? "CANCELLED" : name.replaceAll(/(?<!^)([A-Z])/g, "_$1").toUpperCase();
  span.end({ status, errorMessage: messageOf(error) });
}
