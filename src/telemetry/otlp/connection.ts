/**
 * Opens connections to a destination, directly or through a proxy, with or without TLS. Exporters and the doctor share
 * this code, so that the doctor sees the same errors.
 */
import { request as httpRequest } from "node:http";
import { connect, isIP, type Socket } from "node:net";
import { connect as connectTls, type TLSSocket } from "node:tls";
import { formatSocketAddress } from "#base/url-parts.ts";
import type { Destination } from "./destination.ts";
import type { Proxy } from "#config/proxy.ts";

type Place = Pick<Destination, "host" | "port" | "proxy">;

/** Whether the proxy forwards the requests themselves, which it does for plain HTTP. */
export function isForwarded<D extends Destination>(destination: D): destination is D & { readonly proxy: Proxy } {
  return destination.protocol !== "grpc" && !destination.secure && destination.proxy?.forwards === true;
}

/** @throws system errors, ProxyError, or the signal's reason */
export async function openSocket({ host, port, proxy }: Place, signal: AbortSignal): Promise<Socket> {
  signal.throwIfAborted();
  if (proxy !== undefined) return openTunnel(proxy, formatSocketAddress({ host, port }), signal);
  return opened(connect({ host, port }), "connect", signal);
}

export interface TlsChoice {
  /** Protocols for ALPN, in order of preference. */
  readonly applications: readonly string[];
  /** False: accept every certificate. */
  readonly verify: boolean;
}

/** @throws the errors of `openSocket` and TLS errors */
export async function openTls(
  destination: Place & Pick<Destination, "tls">,
  { applications, verify }: TlsChoice,
  signal: AbortSignal,
): Promise<TLSSocket> {
  const { host, tls } = destination;
  const socket = await openSocket(destination, signal);
  const secured = connectTls({
    socket,
    host,
    rejectUnauthorized: verify,
    ALPNProtocols: [...applications],
    ...(isIP(host) === 0 ? { servername: host } : {}),
    ca: tls.certificateAuthorities,
    cert: tls.clientCertificate,
    key: tls.clientKey?.reveal(),
  });
  secured.once("close", () => socket.destroy());
  return opened(secured, "secureConnect", signal);
}

/** The proxy caused the connection error. */
export class ProxyError extends Error {
  readonly code: "ERR_PROXY_UNREACHABLE" | "ERR_PROXY_REFUSED";

  constructor(code: ProxyError["code"], message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

/** Connects to the proxy itself. @throws ProxyError or the signal's reason */
export async function openProxy({ display, secure, host, port }: Proxy, signal: AbortSignal): Promise<Socket> {
  try {
    signal.throwIfAborted();
    if (!secure) return await opened(connect({ host, port }), "connect", signal);
    return await opened(connectTls({ host, port, servername: isIP(host) === 0 ? host : "" }), "secureConnect", signal);
  } catch (cause) {
    if (signal.aborted) throw cause;
    const message = `the proxy ${display} cannot be reached: ${cause instanceof Error ? cause.message : String(cause)}`;
    throw new ProxyError("ERR_PROXY_UNREACHABLE", message, { cause });
  }
}

/** Connects to `target` through the proxy. @throws ProxyError or the signal's reason */
async function openTunnel(proxy: Proxy, target: string, signal: AbortSignal): Promise<Socket> {
  const way = await openProxy(proxy, signal);
  const request = httpRequest({
    createConnection: () => way,
    method: "CONNECT",
    path: target,
    headers: { host: target, ...proxyHeaders(proxy) },
    signal,
  });
  const refusal = (answer: string): ProxyError =>
    new ProxyError("ERR_PROXY_REFUSED", `the proxy ${proxy.display} refused to connect to ${target}: ${answer}`);
  return new Promise((resolve, reject) => {
    request.once("connect", ({ statusCode = 0, statusMessage = "" }, socket: Socket, head: Buffer) => {
      if (statusCode < 200 || statusCode > 299) {
        socket.destroy();
        return reject(refusal(`HTTP ${statusCode} ${statusMessage}`));
      }
      // The destination may have sent data already.
      if (head.length > 0) socket.unshift(head);
      resolve(socket);
    });
    request.on("error", (error) => reject(signal.aborted ? asError(signal.reason) : refusal(error.message)));
    request.end();
  });
}

export function proxyHeaders({ authorization }: Proxy): Readonly<Record<string, string>> {
  return authorization === undefined ? {} : { "proxy-authorization": authorization.reveal() };
}

function opened<S extends Socket>(socket: S, event: "connect" | "secureConnect", signal: AbortSignal): Promise<S> {
  return new Promise((resolve, reject) => {
    const abort = (): void => void socket.destroy(asError(signal.reason));
    const settle = (): void => signal.removeEventListener("abort", abort);
    signal.addEventListener("abort", abort, { once: true });
    socket.once(event, () => {
      settle();
      resolve(socket);
    });
    socket.on("error", (error) => reject(signal.aborted ? asError(signal.reason) : error));
    socket.once("close", () => {
      settle();
      reject(signal.aborted ? asError(signal.reason) : new ConnectionEndedError());
    });
    if (signal.aborted) abort();
  });
}

class ConnectionEndedError extends Error {
  readonly code = "ECONNRESET";

  constructor() {
    super("the connection was ended");
  }
}

function asError(reason: unknown): Error {
  return reason instanceof Error ? reason : new Error(String(reason));
}
