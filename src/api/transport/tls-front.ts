/**
 * TLS 1.3 for accepted connections. Clients need no certificate, because new ones connect to get one. A certificate
 * from another cluster or an expired one gives no access, but the connection stays open for a while, so that calls get an
 * error with the reason. Then the client connects again and may be accepted, for example because a clock was corrected.
 */
import { constants } from "node:crypto";
import type { Socket } from "node:net";
import { createServer, type TLSSocket } from "node:tls";
import { toBlixardError } from "#base/errors.ts";
import type { Logger } from "#telemetry/port.ts";
import type { CertificateHolder } from "#trust/certificate-holder.ts";
import { identityOptions } from "#trust/tls-options.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";
import type { TrustedConnections } from "#trust/trusted-connections.ts";

export interface TlsFrontOptions {
  /** Current certificate of this node, for new connections. Its authorities are those of the clients too. */
  readonly material: () => TrustMaterial;
  /** Gets each connection, to end it when its authority is dropped. */
  readonly watch?: TrustedConnections["watch"] | undefined;
  /** Returns the owner of a client certificate. @throws BlixardError CERTIFICATE_INVALID */
  readonly identify: (certificate: Buffer) => CertificateHolder;
  /** Lifetime of a connection whose certificate was refused. Default 10 s. */
  readonly refusedLifetimeMs?: number;
}

const REFUSED_LIFETIME_MS = 10_000;

/** The client of a TLS connection. */
export interface CertifiedPeer extends CertificateHolder {
  /** The certificate is in DER. It is absent if the client has none, or a refused one. */
  readonly certificate?: Buffer;
}

/** Calls back after the handshake. A connection whose handshake fails is destroyed. */
export type TlsFront = (socket: Socket, onSecured: (encrypted: TLSSocket, certified: CertifiedPeer) => void) => void;

export const ANONYMOUS: CertifiedPeer = { principal: () => ({ kind: "anonymous" }) };

/** @param otherProtocols in addition to HTTP (ALPN) */
export function createTlsFront(options: TlsFrontOptions, otherProtocols: readonly string[], logger: Logger): TlsFront {
  /** The key is the client's address and port, which are unique among open connections. */
  const handshakes = new Map<string, (encrypted: TLSSocket) => void>();
  let material = options.material();
  const server = createServer({
    ...contextOf(material),
    ALPNProtocols: ["h2", "http/1.1", ...otherProtocols],
    requestCert: true,
    // The certificate is checked below, so that the reason for a refusal is known.
    rejectUnauthorized: false,
  });
  server.on("secureConnection", (encrypted: TLSSocket) => {
    const secured = handshakes.get(keyOf(encrypted));
    if (secured === undefined) encrypted.destroy();
    else secured(encrypted);
  });
  // After a failed handshake, the socket closes too, which is handled there.
  server.on("tlsClientError", () => undefined);

  function useCurrentCertificate(): void {
    const current = options.material();
    if (current === material) return;
    material = current;
    server.setSecureContext(contextOf(material));
  }

  function refuse(encrypted: TLSSocket, reason: unknown): CertifiedPeer {
    const timer = setTimeout(() => encrypted.destroy(), options.refusedLifetimeMs ?? REFUSED_LIFETIME_MS);
    encrypted.once("close", () => clearTimeout(timer));
    logger.warn("a client certificate was refused", { "network.peer.address": encrypted.remoteAddress }, reason);
    const error = toBlixardError(reason, "CERTIFICATE_INVALID");
    return {
      principal() {
        throw error;
      },
    };
  }

  function certify(encrypted: TLSSocket): CertifiedPeer {
    const certificate = encrypted.getPeerX509Certificate();
    if (certificate === undefined) return ANONYMOUS;
    try {
      // This error has a better reason.
      const certified = { certificate: certificate.raw, ...options.identify(certificate.raw) };
      return encrypted.authorized ? certified : refuse(encrypted, encrypted.authorizationError);
    } catch (reason) {
      return refuse(encrypted, reason);
    }
  }

  return (socket, onSecured) => {
    useCurrentCertificate();
    const key = keyOf(socket);
    handshakes.set(key, (encrypted) => {
      handshakes.delete(key);
      options.watch?.(encrypted, socket);
      onSecured(encrypted, certify(encrypted));
    });
    socket.once("close", () => handshakes.delete(key));
    server.emit("connection", socket);
  };
}

function contextOf(material: TrustMaterial) {
  // A resumed session would skip the check of the certificate.
  return { ...identityOptions(material), secureOptions: constants.SSL_OP_NO_TICKET };
}

function keyOf(socket: Socket): string {
  return `${socket.remoteAddress}|${socket.remotePort}`;
}
