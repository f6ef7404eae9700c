/**
 * Opens connections to a destination, directly or through a proxy, with or without TLS. Exporters and the doctor share
 * this code, so that the doctor sees the same errors.
 */
import { once } from "node:events";
import { request as httpRequest } from "node:http";
import { connect, isIP, type Socket } from "node:net";
import { connect as connectTls, type TLSSocket } from "node:tls";
import { messageOf } from "#base/errors.ts";
import { trustSystemAuthorities } from "#config/system-authorities.ts";
import { formatSocketAddress } from "#base/url-parts.ts";
import { unlessAborted } from "#base/waiting.ts";
import { type Destination, originOf } from "./destination.ts";
import type { Proxy } from "#config/proxy.ts";

type Place = Pick<Destination, "host" | "port" | "proxy" | "secure" | "tls" | "protocol">;

/** Returns whether the proxy forwards the requests themselves, which it does for plain HTTP. */
export function isForwarded<D extends Place>(destination: D): destination is D & { readonly proxy: Proxy } {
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
  destination: Place,
  { applications, verify }: TlsChoice,
  signal: AbortSignal,
): Promise<TLSSocket> {
  const { host, tls } = destination;
  trustSystemAuthorities();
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

/** Opens the connection for a request of HTTP/1.1. @throws the errors of `openTls` */
export function openHttp(place: Place, verify: boolean, signal: AbortSignal): Promise<Socket> {
  if (isForwarded(place)) return openProxy(place.proxy, signal);
  return place.secure ? openTls(place, { applications: ["http/1.1"], verify }, signal) : openSocket(place, signal);
}

/** A forwarding proxy needs the whole URL and its credentials. In a tunnel, the destination would get them. */
export function addressRequest(place: Place, path: string) {
  if (!isForwarded(place)) return { path, headers: {} };
  return { path: `${originOf(place)}${path}`, headers: proxyHeaders(place.proxy) };
}

/** Returns whether the port answers a TLS handshake, even with a refusal. The certificate does not matter. */
export async function answersTls(place: Place, signal: AbortSignal): Promise<boolean> {
  try {
    (await openTls(place, { applications: ["h2", "http/1.1"], verify: false }, signal)).destroy();
    return true;
  } catch (error) {
    return /\balert\b/i.test(messageOf(error));
  }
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
    trustSystemAuthorities();
    return await opened(connectTls({ host, port, servername: isIP(host) === 0 ? host : "" }), "secureConnect", signal);
  } catch (cause) {
    if (signal.aborted) throw cause;
    const message = `the proxy ${display} cannot be reached: ${messageOf(cause)}`;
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
    request.on("error", (error) => reject(signal.aborted ? (signal.reason as Error) : refusal(error.message)));
    request.end();
  });
}

function proxyHeaders({ authorization }: Proxy): Readonly<Record<string, string>> {
  return authorization === undefined ? {} : { "proxy-authorization": authorization.reveal() };
}

async function opened<S extends Socket>(
  socket: S,
  event: "connect" | "secureConnect",
  signal: AbortSignal,
): Promise<S> {
  // Without a listener, an error before the socket's next user has it would end the process.
  socket.on("error", () => undefined);
  try {
    await unlessAborted(once(socket, event), signal);
    return socket;
  } catch (error) {
    socket.destroy();
    throw error;
  }
}
