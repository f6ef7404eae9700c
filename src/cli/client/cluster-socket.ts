/** Opens a TLS connection to the first server of a cluster that responds. */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { connect, type TLSSocket } from "node:tls";
import type { Interceptor } from "@connectrpc/connect";
import { BlixardError, messageOf } from "#base/errors.ts";
import { KEEP_ALIVE } from "#base/keep-alive.ts";
import { afterSilence } from "#peer/silence.ts";
import { signCalls } from "#trust/call-proof.ts";
import { COMMON_SERVER_NAME, hasMark, hasMarkedAuthority } from "#trust/certificates.ts";
import { describeExpiry, isIssuedBy, splitCertificates } from "#trust/identify-peer.ts";
import { parseServerAddress, type ServerAddress } from "#base/url-parts.ts";
import { readSpiffeId } from "#trust/spiffe-id.ts";
import { clientTlsOptions, type ExpectedServer, UnconfirmedAgentError } from "#trust/tls-options.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";
import { isUnknownAuthority } from "#wire/rpc-error.ts";

export interface ClusterServers extends Pick<
  ExpectedServer,
  "clusterId" | "serverKey" | "refusedKeys" | "isAuthorityMarked"
> {
  /** `host:port` */
  readonly servers: readonly string[];
  /** Without a certificate, only tokens can be exchanged. */
  readonly trust: TrustMaterial | Pick<TrustMaterial, "authoritiesPem">;
  /** Stores the login after it has moved to a new authority, or its own has got the mark. Never rejects. */
  readonly saveTrust?: (trust: TrustMaterial) => Promise<void>;
}

const CONNECT_TIMEOUT_MS = 5_000;
/** Servers name the addresses of their own network, from which this machine may never get an answer. */
const NEXT_SERVER_MS = 1_000;

/**
 * If the cluster has replaced its authority, the login first moves to the new one.
 * @returns an open connection for HTTP/1.1, a function that connects to the same server again, the present trust, and
 * the last interceptors for its calls
 * @throws BlixardError NODE_UNREACHABLE; CERTIFICATE_INVALID if our own certificate has expired
 */
export async function connectToCluster(cluster: ClusterServers, now: () => number, signal: AbortSignal) {
  if ("certificatePem" in cluster.trust) checkOwnCertificate(cluster.trust.certificatePem, now());
  const first = await tryServers(cluster, now, signal);
  // The login moves even if another server was accepted, because that one may be why the authority was replaced.
  const moved = await moveAt(first.untrusted, cluster, now, signal);
  if (moved !== undefined) {
    first.opened?.socket.destroy();
    await cluster.saveTrust?.(moved);
  }
  const trust = moved ?? cluster.trust;
  const { opened, failures, untrusted } =
    moved === undefined ? first : await tryServers({ ...cluster, trust }, now, signal);
  if (opened !== undefined) {
    const marked = withMarkedAuthority(trust, opened.authority);
    if (marked !== undefined) await cluster.saveTrust?.(marked);
    return { ...opened, trust: marked ?? trust };
  }
  signal.throwIfAborted();
  throw new BlixardError("NODE_UNREACHABLE", "no server of the cluster answers", {
    cause: new Error(failures.join("; ")),
    hint:
      untrusted.length === 0
        ? "Check the network. To log in at another server: `blixard login TOKEN@HOST:PORT`."
        : "A server has an unknown certificate authority, and this login could not move to it. Try again. If that fails too, log in again: `blixard login TOKEN@HOST:PORT`.",
  });
}

/** Undefined unless the node has shown a trusted authority that has got its mark since the login stored it. */
function withMarkedAuthority(
  trust: ClusterServers["trust"],
  shown: X509Certificate | undefined,
): TrustMaterial | undefined {
  if (!("privateKeyPem" in trust)) return undefined;
  if (shown === undefined || !hasMark(shown, "authority") || hasMarkedAuthority(trust.authoritiesPem)) return undefined;
  const trusted = splitCertificates(trust.authoritiesPem);
  const earlier = trusted.find((each) => each.publicKey.equals(shown.publicKey) && isIssuedBy(shown, each));
  const authoritiesPem = trusted.map((each) => (each === earlier ? shown : each).toString()).join("");
  return earlier && { ...trust, authoritiesPem };
}

/** Undefined if none of these servers has an authority that succeeds the login's. */
async function moveAt(
  servers: readonly ServerAddress[],
  { trust, ...cluster }: ClusterServers,
  now: () => number,
  signal: AbortSignal,
): Promise<TrustMaterial | undefined> {
  if (!("privateKeyPem" in trust)) return undefined;
  for (const server of servers) {
    const { moveLogin } = await import("./move-login.ts");
    const moved = await moveLogin(server, trust, { ...cluster, now }, signal).catch(() => undefined);
    if (moved !== undefined) return moved;
  }
  return undefined;
}

async function tryServers(cluster: ClusterServers, now: () => number, signal: AbortSignal) {
  const failures: string[] = [];
  /** Servers whose certificate is from an unknown authority. */
  const untrusted: ServerAddress[] = [];
  const connected = new AbortController();
  const until = AbortSignal.any([signal, connected.signal]);

  /** Undefined if it has failed, or another server was faster. */
  async function attempt(server: string) {
    const address = parseServerAddress(server);
    if (address === undefined || until.aborted) return undefined;
    let expected: ExpectedServer = { ...cluster, now };
    const open = (protocol: string): TLSSocket =>
      limited(connect({ ...clientTlsOptions(cluster.trust, expected), ...address, ALPNProtocols: [protocol] }));
    let socket = open("http/1.1");
    try {
      await once(socket, "secureConnect", { signal: until }).catch(async (error: unknown) => {
        if (!(error instanceof UnconfirmedAgentError)) throw error;
        const { expectAgentAt } = await import("#peer/expect-agent.ts");
        expected = await expectAgentAt(address, cluster.trust.authoritiesPem, expected, until);
        socket = open("http/1.1");
        await once(socket, "secureConnect", { signal: until });
      });
      connected.abort();
      const certificate = socket.getPeerX509Certificate();
      const signers = signersFor(certificate, cluster, now);
      const authority = certificate?.issuerCertificate;
      return { baseUrl: `https://${COMMON_SERVER_NAME}`, server, address, socket, open, signers, authority };
    } catch (error) {
      socket.destroy();
      if (isUnknownAuthority(error)) untrusted.push(address);
      failures.push(`${server}: ${messageOf(error)}`);
      return undefined;
    }
  }

  const attempts: ReturnType<typeof attempt>[] = [];
  for (const server of cluster.servers) {
    attempts.push(attempt(server));
    await Promise.race([attempts.at(-1), delay(NEXT_SERVER_MS, undefined, { ref: false })]);
  }
  return { opened: (await Promise.all(attempts)).find((opened) => opened !== undefined), failures, untrusted };
}

/** The node may not be a server, or cease to be one. It then needs the user's signature to pass a call on. */
function signersFor(
  certificate: X509Certificate | undefined,
  { trust }: ClusterServers,
  now: () => number,
): readonly Interceptor[] {
  const node = certificate && readSpiffeId(certificate)?.identity;
  return node?.kind === "node" && "privateKeyPem" in trust ? [signCalls(trust.privateKeyPem, node.nodeId, now)] : [];
}

/** Makes this server the last one to try. The servers form a fixed circle, so that each one gets its turn. */
export function avoidServer<C extends ClusterServers>(cluster: C, avoided: string | undefined): C {
  if (avoided === undefined) return cluster;
  const servers = cluster.servers.toSorted().toSorted((a, b) => Number(a <= avoided) - Number(b <= avoided));
  return { ...cluster, servers };
}

/** Neither a lost server nor a laptop that was asleep may leave a command waiting. */
function limited(socket: TLSSocket): TLSSocket {
  // The error looks like the kernel's own timeout, so that the caller tries another server.
  const systemError = { code: "ETIMEDOUT", syscall: "connect" };
  const timeout = Object.assign(new Error(`no answer within ${CONNECT_TIMEOUT_MS / 1000} s`), systemError);
  const settle = afterSilence(CONNECT_TIMEOUT_MS, () => socket.destroy(timeout));
  return socket.setKeepAlive(KEEP_ALIVE).once("secureConnect", settle).once("close", settle);
}

function checkOwnCertificate(certificatePem: string, nowMs: number): void {
  const expireTimeMs = Date.parse(new X509Certificate(certificatePem).validTo);
  if (nowMs <= expireTimeMs) return;
  throw new BlixardError("CERTIFICATE_INVALID", describeExpiry("your certificate", expireTimeMs, nowMs), {
    hint: "Log in again with a new token: `blixard login TOKEN@HOST:PORT`.",
  });
}
