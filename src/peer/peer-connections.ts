/**
 * Connections to the API of other nodes, over HTTP/2 with mutual TLS. There is one per address, opened by the first
 * call, one for transfers, and more for the long calls of users. Pings detect a lost peer within seconds, even while a
 * stream is idle. Clients throw `BlixardError`.
 */
import type { Http2Session } from "node:http2";
import { connect as connectTcp, Socket } from "node:net";
import { connect, type TLSSocket } from "node:tls";
import type { DescService } from "@bufbuild/protobuf";
import { type Client, Code, ConnectError, type Interceptor, type Transport } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { getOption } from "@bufbuild/protobuf";
import { ErrorDetailSchema } from "#gen/api/blixard/v1/common_pb.ts";
import { rules } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { rpcClient } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import { expireTimeOf } from "#trust/certificate-renewer.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { COMMON_SERVER_NAME } from "#trust/certificates.ts";
import { parseServerAddress, type ServerAddress } from "#base/url-parts.ts";
import { clientTlsOptions, type PresentedAgent, UnconfirmedAgentError } from "#trust/tls-options.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";
import type { TrustedConnections } from "#trust/trusted-connections.ts";
import { createNodeClient, fromRpcError } from "#wire/rpc-error.ts";
import { type CallPool, type CallSession, createCallPool } from "./call-pool.ts";
import { afterSilence } from "./silence.ts";

export interface PeerConnectionsOptions {
  readonly clusterId: string;
  /** The node's current certificate. Each new connection uses it. */
  readonly trust: () => TrustMaterial;
  /** Gets each connection, to end it when its authority is dropped. */
  readonly watch?: TrustedConnections["watch"];
  /** Decides about the certificates of agents, which may have been removed. Default: all are accepted. */
  readonly agents?: AgentCheck;
  readonly now: () => number;
  readonly telemetry: Telemetry;
}

export interface AgentCheck {
  /** @param certificate in DER */
  readonly judge: (certificate: Buffer) => AgentVerdict;
  /** Calls fail like those to a former server, so that their callers look for another one. */
  readonly needsServer?: boolean;
}

interface AgentVerdict {
  /** It is asked at the handshake, and before each call. */
  isAccepted(): boolean;
  /** Resolves when a server has been asked about the key. Undefined: nobody is being asked. */
  pending(): Promise<void> | undefined;
}

export interface PeerConnections {
  /**
   * @param address `host:port`
   * @param until for one long call of a user, which has ended when this is aborted. Such calls have connections of their
   * own: a connection carries only so many calls, and heartbeats must not wait behind them. They also wait longer for a
   * busy peer
   * @throws BlixardError INVALID_ARGUMENT
   */
  transport(address: string, until?: AbortSignal): Transport;
  client<S extends DescService>(service: S, address: string, until?: AbortSignal): Client<S>;
  /**
   * Returns a client for calls that save or move the memory or disks of a guest. Their duration depends on the size, so
   * they have no default deadline. No other node can take them over, so they wait longer for a busy peer.
   */
  transferClient<S extends DescService>(service: S, address: string): Client<S>;
  /**
   * Opens a separate connection for another protocol (ALPN). It may still be connecting; it closes if that fails.
   * @param handshakeMs default `peerTiming.silenceMs`
   */
  openTunnel(
    node: { readonly id: string; readonly address: string },
    protocol: string,
    handshakeMs?: number,
  ): PeerTunnel;
  close(): void;
}

export interface PeerTunnel {
  readonly encrypted: TLSSocket;
  /** The underlying TCP connection. */
  readonly raw: Socket;
}

export const peerTiming = {
  /** A peer that does not answer a handshake or a ping for this long counts as lost. Nodes then repeat their calls elsewhere. */
  silenceMs: 2_000,
  /** Nobody repeats a user's command, SSH session or migration, so it must outlast a peer that is only busy. */
  longCallSilenceMs: 15_000,
  /** Connect applies it to streams too. */
  defaultTimeoutMs: 10_000,
} as const;
const DEFAULT_DEADLINE = { defaultTimeoutMs: peerTiming.defaultTimeoutMs };
const MAXIMUM_MESSAGE_BYTES = 64 * 1024 * 1024;
const BASE_URL = `https://${COMMON_SERVER_NAME}`;
const WINDOW_BYTES = 4 * 1024 * 1024;

export function createPeerConnections(options: PeerConnectionsOptions): PeerConnections {
  const peers = new Map<string, { readonly transport: Transport; readonly session: PeerSession }>();
  const transfers = new Map<string, PeerSession>();
  const pools = new Map<string, CallPool>();
  const openSession = (address: string, silenceMs: number): PeerSession =>
    new PeerSession(requireAddress(address), options, silenceMs);

  function transportOn(sessionManager: CallSession, address: string, deadline?: typeof DEFAULT_DEADLINE): Transport {
    return createGrpcTransport({
      baseUrl: BASE_URL,
      sessionManager,
      readMaxBytes: MAXIMUM_MESSAGE_BYTES,
      // Nodes are usually near each other, so compression costs more than it saves.
      acceptCompression: [],
      interceptors: [traceCalls(options.telemetry, requireAddress(address))],
      ...deadline,
    });
  }

  function open(address: string) {
    const session = openSession(address, peerTiming.silenceMs);
    return { transport: transportOn(session, address, DEFAULT_DEADLINE), session };
  }

  function transportTo(address: string, until: AbortSignal | undefined): Transport {
    if (until === undefined) return peers.getOrInsertComputed(address, open).transport;
    const pool = pools.getOrInsertComputed(address, () =>
      createCallPool(() => openSession(address, peerTiming.longCallSilenceMs)),
    );
    return transportOn(pool.take(until), address, DEFAULT_DEADLINE);
  }

  return {
    transport: transportTo,
    client: (service, address, until) => createNodeClient(service, transportTo(address, until)),
    transferClient(service, address) {
      const session = transfers.getOrInsertComputed(address, () => openSession(address, peerTiming.longCallSilenceMs));
      return createNodeClient(service, transportOn(session, address));
    },
    openTunnel({ id, address }, protocol, handshakeMs = peerTiming.silenceMs) {
      // Callers are event handlers, where an error about another node's address would end the daemon.
      const target = parseServerAddress(address);
      const raw = target ? connectTcp({ ...target, allowHalfOpen: true, noDelay: true }) : new Socket().destroy();
      raw.on("error", () => undefined);
      const material = options.trust();
      const acceptsAgent = ({ certificate }: PresentedAgent): boolean =>
        options.agents === undefined || admitTunnel(encrypted, options.agents.judge(certificate));
      const tlsOptions = clientTlsOptions(material, { ...options, nodeId: id, acceptsAgent });
      const encrypted: TLSSocket = connect({ ...tlsOptions, socket: raw, ALPNProtocols: [protocol] });
      // Its user may begin to listen later, and a TLS socket can report several errors.
      encrypted.on("error", () => undefined);
      limitHandshake(encrypted, handshakeMs);
      encrypted.once("secureConnect", () => options.watch?.(encrypted, raw, material.authoritiesPem));
      return { encrypted, raw };
    },
    close() {
      for (const { session } of peers.values()) session.abort();
      for (const session of transfers.values()) session.abort();
      for (const pool of pools.values()) pool.close();
      peers.clear();
      transfers.clear();
      pools.clear();
    },
  };
}

/** While a server is being asked about the key, the tunnel holds back what follows its first write, the greeting. */
function admitTunnel(tunnel: TLSSocket, agent: AgentVerdict): boolean {
  const pending = agent.pending();
  if (pending === undefined) return agent.isAccepted();
  tunnel.cork();
  const decide = (): void => (agent.isAccepted() ? tunnel.uncork() : void tunnel.destroy(notConfirmed()));
  pending.then(decide, decide);
  return true;
}

/** Without this timeout, a connection attempt can take minutes after a network failure, and every call waits for it. */
function limitHandshake(socket: TLSSocket, timeoutMs: number): void {
  const cancel = afterSilence(timeoutMs, () => socket.destroy(noAnswer("the connection took too long")));
  socket.once("secureConnect", cancel).once("close", cancel);
}

/** Callers get `NODE_UNREACHABLE`. */
function noAnswer(message: string): ConnectError {
  return new ConnectError(message, Code.Unavailable);
}

function notConfirmed(): ConnectError {
  return noAnswer("the cluster does not confirm the key of the node at this address");
}

function noServer(): ConnectError {
  const detail = { desc: ErrorDetailSchema, value: { code: "SHUTTING_DOWN", hint: "Call another server." } };
  return new ConnectError("the node is not a server", Code.Unavailable, undefined, [detail]);
}

function requireAddress(text: string): ServerAddress {
  const address = parseServerAddress(text);
  if (address !== undefined) return address;
  throw new BlixardError("INVALID_ARGUMENT", `${text} is not the address of a node`);
}

/**
 * Monitors HTTP/2 sessions with its own pings. It also listens for the errors of each session, so that they
 * fail calls and never end the daemon.
 */
class PeerSession extends Http2SessionManager {
  readonly #seen = new WeakSet<object>();
  readonly #options: PeerConnectionsOptions;
  readonly #silenceMs: number;
  /** The certificate with which the connection was opened. */
  #opened: { readonly material: TrustMaterial; readonly expireTimeMs: number } | undefined;
  /** It is set if the last handshake was with an agent. */
  #agent: AgentVerdict | undefined;

  constructor(address: ServerAddress, options: PeerConnectionsOptions, silenceMs: number) {
    const { clusterId, now } = options;
    const createConnection = (): TLSSocket => {
      const material = options.trust();
      this.#opened = { material, expireTimeMs: expireTimeOf(material) };
      this.#agent = undefined;
      const acceptsAgent = ({ certificate }: PresentedAgent): boolean => {
        this.#agent = options.agents?.judge(certificate);
        return this.#agent?.isAccepted() ?? true;
      };
      const tls = clientTlsOptions(material, { clusterId, now, acceptsAgent });
      const socket = connect({ ...tls, ...address, ALPNProtocols: ["h2"] });
      limitHandshake(socket, silenceMs);
      socket.once("secureConnect", () => options.watch?.(socket, undefined, material.authoritiesPem));
      return socket;
    };
    super(BASE_URL, {}, { createConnection, settings: { initialWindowSize: WINDOW_BYTES } });
    this.#options = options;
    this.#silenceMs = silenceMs;
  }

  /** A connection can outlive its certificate. The peer then refuses all its calls, although there is a renewed one. */
  #closeIfExpired(): void {
    const { trust, now } = this.#options;
    if (this.#opened === undefined || this.#opened.material === trust() || now() <= this.#opened.expireTimeMs) return;
    this.#opened = undefined;
    this.abort();
  }

  override async request(...request: Parameters<Http2SessionManager["request"]>) {
    this.#closeIfExpired();
    if (this.#agent?.isAccepted() === false && this.state() !== "connecting") this.abort();
    const stream = await super.request(...request).catch(async (error: unknown) => {
      const agent = this.#agent;
      if (!(ConnectError.from(error).cause instanceof UnconfirmedAgentError)) throw error;
      // The check may need this very connection, so nobody waits for it here.
      if (this.#options.agents?.needsServer === true) throw noServer();
      await agent?.pending();
      if (agent?.isAccepted() !== true) throw notConfirmed();
      return super.request(...request);
    });
    const { session } = stream;
    if (session !== undefined && !this.#seen.has(session)) {
      this.#seen.add(session);
      session.on("error", () => undefined);
      session.setLocalWindowSize(4 * WINDOW_BYTES);
      watchOver(session, this.#silenceMs);
    }
    return stream;
  }
}

/** Closes a session whose peer does not respond, and aborts its calls. */
function watchOver(session: Http2Session, silenceMs: number): void {
  let isWaiting = false;
  const timer = setInterval(() => {
    if (isWaiting || session.destroyed) return;
    isWaiting = true;
    const cancel = afterSilence(silenceMs, () => session.destroy(noAnswer("the peer does not answer")));
    session.ping(() => {
      isWaiting = false;
      cancel();
    });
  }, silenceMs);
  timer.unref();
  session.once("close", () => clearInterval(timer));
}

/** Creates a span for each call, except heartbeats and pings. */
function traceCalls({ tracing }: Telemetry, { host, port }: ServerAddress): Interceptor {
  return (next) => async (request) => {
    if (getOption(request.method, rules).untraced) return next(request);
    const name = `${request.service.typeName}/${request.method.name}`;
    const span = tracing.startSpan(rpcClient, {
      name,
      attributes: {
        "rpc.system.name": "grpc",
        "rpc.method": name,
        "server.address": host,
        "server.port": port,
        "network.transport": "tcp",
      },
    });
    try {
      return await tracing.run(span.context, () => {
        for (const [key, value] of Object.entries(tracing.inject("ours"))) request.header.set(key, value);
        return next(request);
      });
    } catch (error) {
      const failure = fromRpcError(error);
      span.setError(failure);
      span.setAttributes({ "error.type": Code[ConnectError.from(error).code], "blixard.error.code": failure.code });
      throw error;
    } finally {
      span.end();
    }
  };
}
