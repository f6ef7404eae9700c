/** Ends the connections whose other side has a certificate from an authority that this node no longer trusts. */
import { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { isIssuedBy, splitCertificates } from "./identify-peer.ts";

export interface TrustedConnections {
  /**
   * Call this when the handshake has ended.
   * @param raw the TCP connection below. It is reset, so that nobody mistakes partial data for complete data
   * @param checkedWith the authorities of the handshake, if they may have changed since it began
   */
  readonly watch: (encrypted: TLSSocket, raw?: Socket, checkedWith?: string) => void;
  /** Call this when the authorities may have changed. */
  readonly recheck: () => void;
}

export function createTrustedConnections(authoritiesPem: () => string): TrustedConnections {
  const open = new Map<TLSSocket, Socket | undefined>();
  let checkedPem: string | undefined;

  function check(encrypted: TLSSocket, authorities: readonly X509Certificate[]): void {
    // A client may have no certificate, and a closed connection has none.
    const der = encrypted.destroyed ? undefined : (encrypted.getPeerCertificate() as { raw?: Buffer } | null)?.raw;
    if (der === undefined) return;
    const certificate = new X509Certificate(der);
    if (authorities.some((authority) => isIssuedBy(certificate, authority))) return;
    const raw = open.get(encrypted);
    // A connection must not be reset within the event of its handshake, so this waits for the next turn.
    setImmediate(() => {
      if (raw?.destroyed === false) raw.resetAndDestroy();
      encrypted.destroy();
    });
  }

  return {
    watch(encrypted, raw, checkedWith) {
      if (encrypted.destroyed) return;
      open.set(encrypted, raw);
      encrypted.once("close", () => open.delete(encrypted));
      if (checkedWith !== undefined && checkedWith !== authoritiesPem())
        check(encrypted, splitCertificates(authoritiesPem()));
    },
    recheck() {
      if (checkedPem === authoritiesPem()) return;
      checkedPem = authoritiesPem();
      const authorities = splitCertificates(checkedPem);
      for (const encrypted of open.keys()) check(encrypted, authorities);
    },
  };
}
