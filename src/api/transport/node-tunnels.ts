/** Admits the tunnels of other nodes, and resets them when their node loses access. */
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { tunnelEnd, type TunnelListener } from "#peer/tunnel.ts";
import type { CertificateHolder } from "#trust/certificate-holder.ts";

/** Connections from other nodes that do not carry calls. */
export type NodeTunnels = Pick<TunnelListener, "protocol" | "accept">;

export interface TunnelGate {
  /** Returns false if the protocol of the connection (ALPN) is not that of a tunnel. */
  admit(encrypted: TLSSocket, raw: Socket, holder: CertificateHolder): boolean;
  /** Resets tunnels that would be refused now. */
  recheck(): void;
  /** Refuses tunnels that still wait for their check. */
  stop(): void;
}

export function createTunnelGate(kinds: readonly NodeTunnels[]): TunnelGate {
  const rechecks = new Set<() => void>();
  let isStopped = false;

  function open({ accept }: NodeTunnels, encrypted: Socket, raw: Socket, holder: CertificateHolder): void {
    const nodeId = nodeIdOf(holder, false);
    if (nodeId === undefined || isStopped || encrypted.destroyed) {
      encrypted.destroy();
      return;
    }
    const recheck = (): void => {
      if (nodeIdOf(holder, false) !== undefined) return;
      // After a normal end, the other side could mistake partial data for complete data.
      tunnelEnd(encrypted, raw).reset();
    };
    rechecks.add(recheck);
    encrypted.once("close", () => rechecks.delete(recheck));
    accept(encrypted, raw, nodeId);
  }

  return {
    admit(encrypted, raw, holder) {
      const tunnels = kinds.find(({ protocol }) => protocol === encrypted.alpnProtocol);
      if (tunnels === undefined) return false;
      encrypted.on("error", () => undefined);
      // Each tunnel opens in a turn of its own. This fixed a crash of Node.js in our tests.
      setImmediate(() => afterCheck(holder, () => open(tunnels, encrypted, raw, holder)));
      return true;
    },
    recheck() {
      for (const recheck of rechecks) recheck();
    },
    stop: () => void (isStopped = true),
  };
}

/** Calls `proceed` at once, unless a server is checking the caller's key. */
export function afterCheck(holder: CertificateHolder | undefined, proceed: () => void, asServer = false): void {
  const check = holder?.pendingCheck?.(asServer);
  if (check === undefined) proceed();
  else check.then(proceed, proceed);
}

/**
 * Undefined for callers that are not nodes, or no longer belong to the cluster.
 * @param acceptsUnchecked a certificate is enough while no server can check its key. The node may have been removed
 */
export function nodeIdOf(holder: CertificateHolder, acceptsUnchecked: boolean): string | undefined {
  try {
    const unchecked = acceptsUnchecked ? holder.uncheckedNodeId?.() : undefined;
    if (unchecked !== undefined) return unchecked;
    const principal = holder.principal();
    return principal.kind === "node" ? principal.nodeId : undefined;
  } catch {
    return undefined;
  }
}
