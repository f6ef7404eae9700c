/**
 * Carries the memory of a guest that moves to another node, and the requests that fill copies of disks and volumes. Each
 * connection of the hypervisor has its own TLS connection to the API's port there:
 *
 *   hypervisor ─► socket of the runtime ═══ TLS ═══► the agent ─► the waiting hypervisor, or a copy of a disk
 *
 * So QEMU needs no network, no certificates and no open port.
 */
import type { Duplex } from "node:stream";
import type { PeerNodes } from "#agent/control-plane.ts";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { KEEP_ALIVE } from "#base/keep-alive.ts";
import { savedMachineMapping } from "#wire/template-codec.ts";
import { type PeerConnections, peerTiming } from "./peer-connections.ts";
import { acceptTunnels, formatGreeting, localEnd, readGreeting, type TunnelListener } from "./tunnel.ts";
import { logPartMapping, logPieceMapping } from "./log-messages.ts";

export const GUEST_TUNNEL_PROTOCOL = "blixard-guest";

/** The other node may first have to download the image. */
const PREPARATION_TIMEOUT_MS = 30 * 60_000;
const APPEND_TIMEOUT_MS = 10_000;
/** There is one for each disk that is copied here, and a few for guests that arrive. */
const MAXIMUM_CONNECTIONS = 4_096;

export function createPeerNodes(peers: PeerConnections): PeerNodes {
  return {
    ping: async (address, signal) => peers.transferClient(MachineService, address).ping({}, { signal }),
    async prepareMigration(vmId, { toAddress, epoch }, { machine, bootMs }, signal) {
      const request = {
        vmId,
        epoch: BigInt(epoch),
        machine: savedMachineMapping.toWire(machine),
        bootMs: Math.round(bootMs),
      };
      const { receiveGuest } = peers.transferClient(MachineService, toAddress);
      await receiveGuest(request, { signal, timeoutMs: PREPARATION_TIMEOUT_MS });
    },
    async appendLog(vmId, address, piece, signal) {
      const request = { vmId, piece: piece && logPieceMapping.toWire(piece) };
      const { appendLog } = peers.client(MachineService, address);
      const { parts } = await appendLog(request, { signal, timeoutMs: APPEND_TIMEOUT_MS });
      return parts.map(logPartMapping.fromWire);
    },
    connect:
      (vmId, { toNodeId, toAddress }) =>
      async (channel) => {
        const target = { id: toNodeId, address: toAddress };
        const { encrypted } = peers.openTunnel(target, GUEST_TUNNEL_PROTOCOL, peerTiming.longCallSilenceMs);
        encrypted.setKeepAlive(KEEP_ALIVE);
        encrypted.write(formatGreeting({ vmId, channel }));
        return encrypted;
      },
  };
}

/** @param openChannel must refuse nodes from which the VM does not come */
export function createGuestTarget(
  openChannel: (vmId: string, fromNodeId: string, channel: number) => Promise<Duplex>,
): TunnelListener {
  return acceptTunnels({
    protocol: GUEST_TUNNEL_PROTOCOL,
    maximumConnections: MAXIMUM_CONNECTIONS,
    async open(encrypted, nodeId) {
      const target = await readGreeting(encrypted);
      if (target === undefined) throw new BlixardError("INVALID_ARGUMENT", "the connection does not name a VM");
      return localEnd(await openChannel(target.vmId, nodeId, target.channel));
    },
  });
}
