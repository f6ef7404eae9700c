/**
 * The node's API: gRPC, gRPC-Web and Connect (JSON) on a Unix socket and optionally on a TCP port, over HTTP/1.1 and
 * HTTP/2. The composition root starts it last and stops it first. It handles access and metrics; `handlers/` only
 * convert between messages and ports.
 *
 *   created ─start─► listening (health: NOT_SERVING) ─setServing─► serving
 *      serving ─stop─► draining (no new calls, streams end) ─► deadline ─► closed
 */
import type { Socket } from "node:net";
import type { Clock } from "#base/clock.ts";
import { formatSocketAddress } from "#base/url-parts.ts";
import type { Principal } from "#model/access/principal.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { COMMON_SERVER_NAME } from "#trust/certificates.ts";
import type { ClusterNews } from "./call/call-interceptor.ts";
import { createCallTelemetry } from "./call/call-telemetry.ts";
import { createDispatcher, type CallLimits } from "./call/dispatcher.ts";
import { atMost } from "#base/waiting.ts";
import { ActiveCalls } from "./call/active-calls.ts";
import { type IdentifyCaller, identifyOnSocket, identifyOnTcp, type TcpPolicy } from "./call/identify-caller.ts";
import { pathOf } from "./call/request-headers.ts";
import { createHealthHandler } from "./handlers/health-handler.ts";
import { createRoutes, type Routes, type ServedService } from "./routes.ts";
import { ensureTokenFile } from "./transport/bearer-token.ts";
import type { ConnectionHolder } from "./transport/http-connections.ts";
import {
  createHttpFront,
  type HttpFront,
  type HttpFrontLimits,
  type HttpFrontOptions,
} from "./transport/http-front.ts";
import { listenOnSocket, listenOnTcp, type Listener } from "./transport/listen.ts";
import { afterCheck, createTunnelGate, type NodeTunnels } from "./transport/node-tunnels.ts";
import { ANONYMOUS, type CertifiedPeer, createTlsFront, type TlsFrontOptions } from "./transport/tls-front.ts";

export interface ApiLimits extends CallLimits, HttpFrontLimits {}

export const defaultApiLimits: ApiLimits = {
  maximumMessageBytes: 4 * 2 ** 20,
  maximumCalls: 512,
  maximumStreamingCalls: 256,
  unaryTimeoutMs: 60_000,
  uploadTimeoutMs: 3_600_000,
  requestIdleTimeoutMs: 30_000,
  responseStallTimeoutMs: 60_000,
  maximumConnections: 512,
  maximumNodeConnections: 4096,
  maximumStreamsPerConnection: 128,
  maximumHeaderBytes: 16 * 1024,
  headerTimeoutMs: 10_000,
  idleTimeoutMs: 300_000,
};

export interface ApiServerOptions extends ClusterNews {
  /** The path may have at most 107 bytes. The socket gets mode 0600, and a new directory 0700. */
  readonly socketPath: string;
  readonly tcp?: ApiTcpOptions;
  readonly services: readonly ServedService[];
  readonly telemetry: Telemetry;
  readonly clock: Clock;
  readonly limits?: Partial<ApiLimits>;
}

export interface ApiTcpOptions {
  readonly host: string;
  /** 0: any free port. */
  readonly port: number;
  /** The file is created with a new token and mode 0600 if it does not exist. */
  readonly tokenFile: string;
  /** Host names of this node, in addition to IP addresses and `localhost`. */
  readonly allowedHosts?: readonly string[];
  /** If true, other machines may call without TLS. Default false. */
  readonly plainFromAnywhere?: boolean;
  /** Absent: no TLS. */
  readonly tls?: TlsFrontOptions;
  /** Tunnels are accepted only over TLS, and only for nodes of the cluster. */
  readonly tunnels?: readonly NodeTunnels[];
}

export interface ApiAddresses {
  readonly unix: string;
  /** `host:port`. Undefined without a TCP listener. */
  readonly tcp: string | undefined;
}

export interface ApiServer {
  /** @throws BlixardError PORT_TAKEN, CONFIG_INVALID, DATA_DIRECTORY_UNUSABLE; then nothing listens */
  start(): Promise<ApiAddresses>;
  /** Result of health checks. Initially false. */
  setServing(serving: boolean): void;
  /**
   * New calls go to these services, and calls in progress stay with the earlier ones. Resolves when the calls of
   * the replaced services have ended.
   * Streams that other nodes keep open to their server never end by themselves, so a former server ends them.
   */
  replaceServices(services: readonly ServedService[]): Promise<void>;
  /** Ends calls and tunnels of callers who have lost access since. */
  recheckCallers(): void;
  /** Refuses new calls, ends streams with UNAVAILABLE, and waits at most `timeoutMs` for other calls. */
  stop(options: { readonly timeoutMs: number }): Promise<void>;
}

function holderOf(principal: Principal): ConnectionHolder {
  if (principal.kind === "user") return { kind: "user", name: principal.name };
  return { kind: principal.kind === "anonymous" ? "stranger" : "owner" };
}

/** Time for aborted calls to send their error. */
const FAREWELL_MS = 500;

export function createApiServer(options: ApiServerOptions): ApiServer {
  const { telemetry, clock, socketPath } = options;
  const limits: ApiLimits = { ...defaultApiLimits, ...options.limits };
  const { maximumMessageBytes } = limits;
  const health = createHealthHandler(options.services.map(({ descriptor }) => descriptor.typeName));
  const routesOf = (services: readonly ServedService[]): Routes =>
    createRoutes({ services, health, maximumMessageBytes, logger: telemetry.logger, news: options });
  const callTelemetry = createCallTelemetry(telemetry, () => clock.monotonicMs());
  let routes = routesOf(options.services);
  const active = new ActiveCalls();
  const dispatch = createDispatcher({ routes: () => routes, active, telemetry, callTelemetry, limits, clock });
  const gate = createTunnelGate(options.tcp?.tunnels ?? []);
  const listeners: Listener[] = [];
  const fronts: HttpFront[] = [];

  function createAccept(
    identifierOf: (certified: CertifiedPeer | undefined) => IdentifyCaller,
    parts: Pick<HttpFrontOptions, "host" | "tls" | "tunnels">,
  ): (socket: Socket) => void {
    const front = createHttpFront({
      ...parts,
      limits,
      clock,
      onRequest(request, response, connection) {
        const isForServers = routes.byPath.get(pathOf(request))?.rules.requiredRole === "server";
        const answer = (): void => {
          // The caller may have left while its key was checked.
          if (request.socket.destroyed) return;
          const { principal } = dispatch(identifierOf(connection?.certified), request, response);
          if (connection !== undefined) connection.holder = holderOf(principal);
        };
        afterCheck(connection?.certified, answer, isForServers);
      },
      onOverload(address) {
        callTelemetry.rejected("overload");
        telemetry.logger.warn("closed a connection, because its caller has too many, or cancels too many calls", {
          "network.peer.address": address,
        });
      },
    });
    fronts.push(front);
    return (socket) => front.accept(socket);
  }

  async function listenTcp(tcp: ApiTcpOptions): Promise<string> {
    const token = await ensureTokenFile(tcp.tokenFile, () =>
      telemetry.logger.warn(
        `others could read the API's token in ${tcp.tokenFile}; now only the owner can. Delete the file and restart the node for a new token.`,
      ),
    );
    const policy = policyOf(tcp, clock);
    const protocols = tcp.tunnels?.map(({ protocol }) => protocol) ?? [];
    const tls = tcp.tls && createTlsFront(tcp.tls, protocols, telemetry.logger);
    const accept = createAccept((certified) => identifyOnTcp(token, policy, certified), { tls, tunnels: gate });
    const listener = await listenOnTcp(tcp, accept);
    listeners.push(listener);
    return formatSocketAddress({ host: tcp.host, port: listener.port });
  }

  async function stopListening(): Promise<void> {
    await Promise.all(listeners.splice(0).map((listener) => listener.close()));
  }

  return {
    async start() {
      try {
        const accept = createAccept(() => identifyOnSocket, { host: "localhost" });
        listeners.push(await listenOnSocket(socketPath, accept));
        return { unix: socketPath, tcp: options.tcp === undefined ? undefined : await listenTcp(options.tcp) };
      } catch (error) {
        await stopListening();
        throw error;
      }
    },
    setServing: (serving) => health.setServing(serving),
    replaceServices(services) {
      routes = routesOf(services);
      return active.outlast(routes.forwardedPaths);
    },
    recheckCallers() {
      active.recheckCallers();
      gate.recheck();
    },
    async stop({ timeoutMs }) {
      health.setServing(false);
      gate.stop();
      await stopListening();
      active.drain();
      for (const front of fronts) front.drain();
      await atMost(clock, timeoutMs, active.idle());
      active.abort();
      await atMost(clock, FAREWELL_MS, Promise.all(fronts.map((front) => front.closed())));
      for (const front of fronts) front.destroy();
    },
  };
}

function policyOf(tcp: ApiTcpOptions, clock: Clock): TcpPolicy {
  return {
    // Over TLS, nodes and the CLI use the same host name for every node.
    allowedHosts: [...(tcp.allowedHosts ?? []), COMMON_SERVER_NAME],
    tokenFile: tcp.tokenFile,
    plainFromAnywhere: tcp.plainFromAnywhere === true,
    identify: tcp.tls?.identify ?? (() => ANONYMOUS),
    now: () => clock.now(),
  };
}
