/**
 * Tunnels carry the networks of a node to other nodes. Each part exists only while a network needs it.
 *
 *   without encryption   network ── VXLAN socket on the host, behind a table that admits only nodes
 *   with encryption      network ── VXLAN socket in a namespace of its own ── WireGuard socket on the host
 */
import { createQueue } from "#base/slots.ts";
import type { Neighbors } from "../plan/neighbors.ts";
import { guardTableOf, planTunnelGuard } from "../plan/plan-tunnels.ts";
import type { NetworkTools } from "./network-tools.ts";
import { requireSelf, type TunnelsOptions } from "./tunnel-options.ts";
import { createWireGuard } from "./wireguard.ts";

export interface Tunnels {
  /**
   * Cheap if nothing has changed.
   * @returns where VXLAN devices must be created. If its `id` changes, the old ones are useless
   * @throws BlixardError NETWORK_UNAVAILABLE, TOOL_FAILED
   */
  ensure(isEncrypted: boolean): Promise<NetworkTools & { readonly id: string }>;
  /** Restores what others have removed, and removes what no network needs any more. */
  check(): Promise<void>;
  /** Says why no packet of such a network reaches another node, with a fix. */
  problem(isEncrypted: boolean): string | undefined;
  letGo(): Promise<void>;
}

export function createTunnels(options: TunnelsOptions): Tunnels {
  const { host, isNeeded } = options;
  const inTurn = createQueue();
  const guard = createGuard(options);
  const wireGuard = createWireGuard(options);
  return {
    ensure: (isEncrypted) =>
      inTurn(async () => {
        if (isEncrypted) return wireGuard.ensure();
        await guard.ensure();
        return { ...host, id: "host" };
      }),
    check: () =>
      inTurn(async () => {
        await (isNeeded(false) ? guard.check() : guard.remove());
        await (isNeeded(true) ? wireGuard.check() : wireGuard.remove());
      }),
    problem: (isEncrypted) => (isEncrypted ? wireGuard.problem() : undefined),
    letGo: () => inTurn(() => wireGuard.letGo()),
  };
}

function createGuard({ nodeId, neighbors, port, host, logger }: TunnelsOptions) {
  const table = guardTableOf(port);
  let installed: { readonly neighbors: Neighbors; readonly listing: string } | undefined;
  /** An earlier daemon may have left it. */
  let mayExist = true;
  const list = (): Promise<string> => host.run("nft", ["--stateless", `list table ${table}`]).catch(() => "");

  async function ensure(): Promise<void> {
    const wanted = neighbors();
    if (installed?.neighbors === wanted) return;
    const self = requireSelf(wanted, nodeId);
    mayExist = true;
    await host.nft(planTunnelGuard(wanted, self, { isEncrypted: false }));
    installed = { neighbors: wanted, listing: await list() };
  }

  return {
    ensure,
    async check(): Promise<void> {
      if (installed !== undefined && installed.listing !== (await list())) {
        logger.warn("restoring the firewall rules that keep other machines out of private networks");
        installed = undefined;
      }
      await ensure();
    },
    async remove(): Promise<void> {
      if (mayExist) await host.nft([`add table ${table}`, `delete table ${table}`]);
      installed = undefined;
      mayExist = false;
    },
  };
}
