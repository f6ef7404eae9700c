/**
 * Tunnels carry the networks of a node to other nodes. Each part exists only while a network needs it.
 *
 *   without encryption   network ── VXLAN socket on the host, behind a table that admits only nodes
 *   with encryption      network ── VXLAN socket in a namespace of its own ── WireGuard socket on the host
 */
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { createQueue } from "#base/slots.ts";
import { INNER_RANGE, type Neighbor, type Neighbors } from "../plan/neighbors.ts";
import { guardTableOf, planTunnelGuard, planWireGuard, WIREGUARD, WIREGUARD_MTU_BYTES } from "../plan/plan-tunnels.ts";
import { ensureNamespace, findNamespace, type KeptNamespace } from "./kept-namespace.ts";
import type { NetworkHost, NetworkTools } from "./network-tools.ts";

export interface Tunnels {
  /**
   * Cheap if nothing has changed.
   * @returns where VXLAN devices must be created. If its `id` changes, the old ones are useless
   * @throws BlixardError NETWORK_UNAVAILABLE, TOOL_FAILED
   */
  ensure(isEncrypted: boolean): Promise<NetworkTools & { readonly id: string }>;
  /** Restores what others have removed, and removes what no network needs any more. */
  check(): Promise<void>;
  letGo(): Promise<void>;
}

export interface TunnelsOptions extends NetworkHost {
  readonly nodeId: string;
  readonly neighbors: () => Neighbors;
  /** Returns whether this node has a network of that kind. */
  readonly isNeeded: (isEncrypted: boolean) => boolean;
  /** The UDP port of VXLAN. */
  readonly port: number;
  /** Undefined: this node has no WireGuard. */
  readonly privateKey: string | undefined;
  readonly host: NetworkTools;
}

/** @throws BlixardError NETWORK_UNAVAILABLE */
export function requireSelf(neighbors: Neighbors, nodeId: string): Neighbor {
  const self = neighbors.get(nodeId);
  if (self !== undefined) return self;
  throw new BlixardError("NETWORK_UNAVAILABLE", "the cluster does not know the tunnel of this node yet");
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
    letGo: () => inTurn(wireGuard.letGo),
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

function createWireGuard(options: TunnelsOptions) {
  const { nodeId, neighbors, privateKey, directory, host } = options;
  const place = { ...options, recordPath: join(directory, "wireguard.namespace") };
  let namespace: KeptNamespace | undefined;
  let installed: Neighbors | undefined;

  async function ensure(): Promise<KeptNamespace> {
    const wanted = neighbors();
    if (namespace !== undefined && installed === wanted) return namespace;
    const self = requireSelf(wanted, nodeId);
    if (privateKey === undefined) {
      throw new BlixardError("NETWORK_UNAVAILABLE", "the network is encrypted, and this node has no WireGuard", {
        hint: "Install the Debian package wireguard-tools, run `modprobe wireguard`, and restart the node.",
      });
    }
    namespace ??= await ensureNamespace(place);
    // The device keeps its socket in the namespace in which it was created.
    if (!(await hasDevice(namespace))) await host.ip([`link add ${WIREGUARD} netns ${namespace.path} type wireguard`]);
    await namespace.nft(planTunnelGuard(wanted, self, { isEncrypted: true }));
    await namespace.load("wg", ["syncconf", WIREGUARD], planWireGuard(wanted, self, privateKey));
    await namespace.ip([
      `address replace ${self.innerAddress}/32 dev ${WIREGUARD}`,
      `link set dev ${WIREGUARD} mtu ${WIREGUARD_MTU_BYTES} up`,
      `route replace ${INNER_RANGE} dev ${WIREGUARD}`,
    ]);
    installed = wanted;
    return namespace;
  }

  return {
    ensure,
    async check(): Promise<void> {
      // The route is gone if the device is down or gone.
      const routes = await namespace?.run("ip", ["route", "show"]);
      if (routes?.includes(WIREGUARD) !== true) installed = undefined;
      await (await ensure()).keep();
    },
    async remove(): Promise<void> {
      namespace ??= await findNamespace(place);
      if (namespace === undefined) return;
      if (await hasDevice(namespace)) await namespace.ip([`link delete dev ${WIREGUARD}`]);
      await namespace.remove();
      namespace = undefined;
      installed = undefined;
    },
    letGo: async (): Promise<void> => namespace?.letGo(),
  };
}

async function hasDevice(namespace: NetworkTools): Promise<boolean> {
  return (await namespace.run("ip", ["-brief", "link", "show"])).includes(WIREGUARD);
}
