/** Opens a TLS connection to the first server of a cluster that responds. */
import { X509Certificate } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { connect, type ConnectionOptions, type TLSSocket } from "node:tls";
import { BlixardError } from "#base/errors.ts";
import { KEEP_ALIVE } from "#base/keep-alive.ts";
import { COMMON_SERVER_NAME } from "#trust/certificates.ts";
import { describeExpiry } from "#trust/identify-peer.ts";
import { parseServerAddress } from "#trust/invitation.ts";
import { clientTlsOptions } from "#trust/tls-options.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";

export interface ClusterServers {
  readonly clusterId: string;
  /** `host:port` */
  readonly servers: readonly string[];
  /** Without a certificate, only tokens can be exchanged. */
  readonly trust: TrustMaterial | Pick<TrustMaterial, "authoritiesPem">;
}

const CONNECT_TIMEOUT_MS = 5_000;
/** Servers name the addresses of their own network, from which this machine may never get an answer. */
const NEXT_SERVER_MS = 1_000;

/**
 * @returns an open connection for HTTP/1.1, and a function that connects to the same server again
 * @throws BlixardError NODE_UNREACHABLE; CERTIFICATE_INVALID if our own certificate has expired
 */
export async function connectToCluster(cluster: ClusterServers, now: () => number, signal: AbortSignal) {
  if ("certificatePem" in cluster.trust) checkOwnCertificate(cluster.trust.certificatePem, now());
  const options: ConnectionOptions = {
    ...clientTlsOptions(cluster.trust, { clusterId: cluster.clusterId, now }),
  };
  const failures: string[] = [];
  const connected = new AbortController();
  const until = AbortSignal.any([signal, connected.signal]);

  /** Undefined if it has failed, or another server was faster. */
  async function attempt(server: string) {
    const address = parseServerAddress(server);
    if (address === undefined || until.aborted) return undefined;
    const open = (protocol: string): TLSSocket =>
      limited(connect({ ...options, ...address, ALPNProtocols: [protocol] }));
    try {
      const socket = await secured(open("http/1.1"), until);
      connected.abort();
      return { baseUrl: `https://${COMMON_SERVER_NAME}`, server, address, socket, open };
    } catch (error) {
      failures.push(`${server}: ${error instanceof Error ? error.message : String(error)}`);
      return undefined;
    }
  }

  const attempts: ReturnType<typeof attempt>[] = [];
  for (const server of cluster.servers) {
    attempts.push(attempt(server));
    await Promise.race([attempts.at(-1), delay(NEXT_SERVER_MS, undefined, { ref: false })]);
  }
  const first = (await Promise.all(attempts)).find((opened) => opened !== undefined);
  if (first !== undefined) return first;
  signal.throwIfAborted();
  throw new BlixardError("NODE_UNREACHABLE", "no server of the cluster answers", {
    cause: new Error(failures.join("; ")),
    hint: "Check the network. To log in at another server: `blixard login TOKEN@HOST:PORT`.",
  });
}

/** The same cluster, with this server as the last one to try. In a fixed circle, so that each one gets its turn. */
export function avoidServer<C extends ClusterServers>(cluster: C, avoided: string | undefined): C {
  if (avoided === undefined) return cluster;
  const servers = cluster.servers.toSorted().toSorted((a, b) => Number(a <= avoided) - Number(b <= avoided));
  return { ...cluster, servers };
}

/** Neither a lost server nor a laptop that was asleep may leave a command waiting. */
function limited(socket: TLSSocket): TLSSocket {
  // Like the kernel's own timeout, so that the caller tries another server.
  const systemError = { code: "ETIMEDOUT", syscall: "connect" };
  const timeout = Object.assign(new Error(`no answer within ${CONNECT_TIMEOUT_MS / 1000} s`), systemError);
  const timer = setTimeout(() => socket.destroy(timeout), CONNECT_TIMEOUT_MS);
  const settle = (): void => clearTimeout(timer);
  return socket.setKeepAlive(KEEP_ALIVE).once("secureConnect", settle).once("close", settle);
}

function secured(socket: TLSSocket, signal: AbortSignal): Promise<TLSSocket> {
  return new Promise((resolve, reject) => {
    const abort = (): void => void socket.destroy(new Error("interrupted"));
    signal.addEventListener("abort", abort, { once: true });
    socket.once("error", reject);
    const settle = (): void => signal.removeEventListener("abort", abort);
    socket.once("close", settle);
    socket.once("secureConnect", () => {
      settle();
      socket.off("error", reject);
      resolve(socket);
    });
  });
}

function checkOwnCertificate(certificatePem: string, nowMs: number): void {
  const expireTimeMs = Date.parse(new X509Certificate(certificatePem).validTo);
  if (nowMs <= expireTimeMs) return;
  throw new BlixardError("CERTIFICATE_INVALID", describeExpiry("your certificate", expireTimeMs, nowMs), {
    hint: "Log in again with a new token: `blixard login TOKEN@HOST:PORT`.",
  });
}
