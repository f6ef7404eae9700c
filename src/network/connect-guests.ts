/** Connects the guests of this node to their networks. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { atMost, unlessAborted } from "#base/waiting.ts";
import { gatewayOf, netmaskOf } from "#model/address-range.ts";
import { domainOf, type NetworkMember } from "#model/network/network.ts";
import { type GuestInterfaces, tapNameOf } from "./guest-interface.ts";
import type { GuestPorts } from "./guest-ports.ts";
import type { KeptNetwork } from "./keep-network.ts";
import type { Edge } from "./edge/edge.ts";
import { readHostResolver } from "./names/host-resolver.ts";
import { parseHandOver } from "./plan/plan-connections.ts";
import { changeConnections } from "./router/move-connections.ts";
import { connectTap, prepareTap, removeTap, saveConnections } from "./router/router.ts";

export interface ConnectGuestsOptions extends Pick<GuestInterfaces, "offersOwnNetworks"> {
  /** The keys are IDs. */
  readonly networks: ReadonlyMap<string, KeptNetwork>;
  /** Returns the cluster's record of the VM as a member of its network. */
  readonly memberOf: (vmId: string) => NetworkMember | undefined;
  /** Deletes the interface with this name if it has outlasted its network. */
  readonly removeParked: (name: string) => Promise<void>;
  /** Resolves when any network has next been brought up to date. */
  readonly nextUpdate: () => Promise<void>;
  /** Returns why this node cannot have networks, or undefined. */
  readonly unsupported: () => string | undefined;
  readonly edge: Edge | undefined;
  readonly ports: GuestPorts;
  readonly clock: Clock;
}

/** The VM's assignment and its address travel separately. */
const MEMBER_TIMEOUT_MS = 30_000;

export function connectGuests(options: ConnectGuestsOptions): GuestInterfaces {
  const { networks, memberOf, edge, ports, clock } = options;
  const networkOf = (vmId: string): KeptNetwork | undefined => networks.get(memberOf(vmId)?.networkId ?? "");
  const localOf = (vmId: string): NetworkMember | undefined => networkOf(vmId)?.open?.router.locals.get(vmId);
  /** A former address is only that of the guest before. */
  const hasAddress = (vmId: string): boolean => localOf(vmId) !== undefined && localOf(vmId)?.isFormer !== true;

  function unavailable(vmId: string): BlixardError {
    const reason = options.unsupported() ?? networkOf(vmId)?.problem ?? "it has not learned the VM's address";
    return new BlixardError("NETWORK_UNAVAILABLE", `this node cannot connect the guest to its network: ${reason}`, {
      hint: "Check the node's log, and that it reaches the cluster. Then start the VM again.",
    });
  }

  function require(vmId: string): { readonly network: KeptNetwork; readonly member: NetworkMember } {
    const network = networkOf(vmId);
    const member = localOf(vmId);
    if (network === undefined || member === undefined) throw unavailable(vmId);
    return { network, member };
  }

  async function remove(vmId: string): Promise<void> {
    const name = tapNameOf(vmId);
    ports.forget(vmId);
    await options.removeParked(name);
    // The VM may belong to another network by now, or to none.
    for (const network of [...networks.values()]) {
      const { taps, lostTaps } = network.open?.router ?? {};
      if (taps?.has(name) !== true && lostTaps?.has(name) !== true) continue;
      edge?.setRunning(vmId, false);
      await network.inTurn((router) => removeTap(router, vmId));
    }
  }

  return {
    async prepare(vmId, signal) {
      const untilMs = clock.monotonicMs() + MEMBER_TIMEOUT_MS;
      while (!hasAddress(vmId) || networkOf(vmId)?.problem !== undefined) {
        const leftMs = untilMs - clock.monotonicMs();
        if (leftMs <= 0 || options.unsupported() !== undefined) throw unavailable(vmId);
        await atMost(clock, leftMs, unlessAborted(options.nextUpdate(), signal));
      }
      await remove(vmId);
      return require(vmId).network.inTurn(async (router) => {
        // The update that has brought the member may have failed since.
        if (networkOf(vmId)?.problem !== undefined) throw unavailable(vmId);
        await prepareTap(router, vmId);
        const { name, range, egress, mtuBytes } = router.view().network;
        const { address } = require(vmId).member;
        const searchDomains = [domainOf(name), ...(egress ? readHostResolver().searchDomains : [])];
        const lease = {
          address,
          netmask: netmaskOf(range),
          gateway: gatewayOf(range),
          domain: domainOf(name),
          searchDomains,
        };
        return { namespacePath: router.namespace.path, lease, mtuBytes };
      });
    },
    async connect(vmId, connections) {
      const handOver = connections === undefined ? undefined : parseHandOver(connections);
      const connecting = require(vmId).network.inTurn((router) => connectTap(router, require(vmId).member, handOver));
      // After a failure, the network tries again by itself, and the guest needs its health checks then.
      await connecting.finally(() => edge?.setRunning(vmId, true));
    },
    async publish(vmId, published, signal) {
      await ports.publish(vmId, published, signal);
      // The router lets the proxy through only to published ports.
      if (published.length > 0) await unlessAborted(require(vmId).network.settled(), signal);
    },
    waitUntilClosed: ports.waitUntilClosed,
    offersOwnNetworks: options.offersOwnNetworks,
    async saveConnections(vmId) {
      const { network, member } = require(vmId);
      // It only reads, so the halted guest need not wait for a turn.
      return network.open === undefined ? "" : JSON.stringify(await saveConnections(network.open.router, member));
    },
    async forgetConnections(vmId) {
      const { network, member } = require(vmId);
      await network.inTurn(({ namespace }) => changeConnections(namespace, [`-D -s ${member.address}`]));
    },
    async isListening(vmId, port, signal) {
      const state = networkOf(vmId)?.probePort(vmId, { port, keepsTrying: true }, signal);
      // The caller asks again, so a probe that could not start does not fail the guest.
      return (await state?.catch(() => "silent")) === "listening";
    },
    remove,
  };
}
