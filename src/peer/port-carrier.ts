/** Carries connections to published ports of other nodes' guests: each through its own tunnel to the guest's node. */
import type { Socket } from "node:net";
import { peerPortConnectionActive, peerPortConnectionFailures, peerPortIo } from "#gen/telemetry/metrics.ts";
import type { ErrorCode } from "#base/errors.ts";
import type { PortRoute } from "#model/vm/port-route.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { PeerConnections } from "./peer-connections.ts";
import { PORT_TUNNEL_PROTOCOL } from "./port-target.ts";
import { formatGreeting, joinEnds, type TunnelEnd, tunnelEnd } from "./tunnel.ts";

export interface PortConnection {
  /** Placement of the VM to which it leads. */
  readonly epoch: number;
  reset(): void;
}

export interface PortCarrierLimits {
  readonly connections: number;
  readonly connectionsPerPort: number;
}

export function createPortCarrier(
  peers: Pick<PeerConnections, "openTunnel">,
  limits: PortCarrierLimits,
  { metrics }: Pick<Telemetry, "metrics">,
) {
  const active = metrics.bind(peerPortConnectionActive, {});
  const io = metrics.bind(peerPortIo, {});
  const failed = (code: ErrorCode): void => metrics.bind(peerPortConnectionFailures, { "error.type": code }).add(1);
  let count = 0;

  function dial({ vmId, hostPort, nodeId, nodeAddress }: PortRoute): TunnelEnd {
    const { encrypted, raw } = peers.openTunnel({ id: nodeId, address: nodeAddress }, PORT_TUNNEL_PROTOCOL);
    let isConnected = false;
    encrypted.once("secureConnect", () => (isConnected = true));
    encrypted.once("close", () => (isConnected ? undefined : failed("NODE_UNREACHABLE")));
    encrypted.write(formatGreeting({ vmId, channel: hostPort }));
    return tunnelEnd(encrypted, raw);
  }

  /** @param toPort open connections to the same port, with this one for as long as it is open */
  return (client: Socket, route: PortRoute, toPort: Set<PortConnection>): void => {
    const near = tunnelEnd(client);
    client.on("error", () => undefined);
    if (count >= limits.connections || toPort.size >= limits.connectionsPerPort) {
      failed("TOO_MANY_REQUESTS");
      near.reset();
      return;
    }
    const far = dial(route);
    const connection: PortConnection = {
      epoch: route.epoch,
      reset() {
        near.reset();
        far.reset();
      },
    };
    toPort.add(connection);
    count++;
    active.add(1);
    for (const { socket } of [near, far]) socket.on("data", ({ length }: Buffer) => io.add(length));
    joinEnds(near, far, () => {
      toPort.delete(connection);
      count--;
      active.add(-1);
    });
  };
}
