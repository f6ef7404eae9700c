/**
 * Accepts connections that other nodes forward to published ports of this node's guests. They only reach ports that a
 * VM on this node publishes, never forwarded ones, so outdated routes cannot cause loops.
 */
import { connect, type Socket } from "node:net";
import { peerPortConnectionFailures } from "#gen/telemetry/metrics.ts";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import { ANY_ADDRESS, type PublishedPort } from "#model/vm/vm-network.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { acceptTunnels, readGreeting, type TunnelEnd, tunnelEnd, type TunnelListener } from "./tunnel.ts";

export interface PortTargetOptions {
  /** Addresses on which a VM of this node listens. */
  readonly publishedPorts: (vmId: string) => readonly PublishedPort[];
  readonly telemetry: Telemetry;
}

export const PORT_TUNNEL_PROTOCOL = "blixard-port";

const MAXIMUM_CONNECTIONS = 4096;

export function createPortTarget({ publishedPorts, telemetry }: PortTargetOptions): TunnelListener {
  const failed = (code: ErrorCode): void =>
    telemetry.metrics.bind(peerPortConnectionFailures, { "error.type": code }).add(1);

  async function open(encrypted: Socket): Promise<TunnelEnd> {
    const target = await readGreeting(encrypted);
    const port = publishedPorts(target?.vmId ?? "").find(
      ({ hostPort, protocol }) => protocol === "tcp" && hostPort === target?.channel,
    );
    if (port === undefined) throw new BlixardError("VM_NOT_ON_NODE", "no VM on this node publishes the port");
    const host = port.hostAddress === ANY_ADDRESS ? "127.0.0.1" : port.hostAddress;
    const guest = connect({ host, port: port.hostPort, allowHalfOpen: true, noDelay: true });
    guest.once("error", () => {
      if (guest.connecting || guest.bytesRead + guest.bytesWritten === 0) failed("GUEST_CHANNEL_UNAVAILABLE");
    });
    return tunnelEnd(guest);
  }

  return acceptTunnels({
    protocol: PORT_TUNNEL_PROTOCOL,
    maximumConnections: MAXIMUM_CONNECTIONS,
    open,
    onRefused: failed,
  });
}
