/**
 * Finds out when a program in the guest accepts connections.
 *
 * A connection to a published port proves nothing, because QEMU accepts it before it asks the guest. But QEMU reports the
 * state of the guest's connection.
 */
import { connect } from "node:net";
import type { Clock } from "#base/clock.ts";
import { ANY_ADDRESS, type PublishedPort, userNetworkAddresses } from "#model/vm/vm-network.ts";
import type { GuestInterfaces } from "#network/guest-interface.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import { query } from "../monitor/qmp-query.ts";

export interface PortWatchOptions {
  readonly port: PublishedPort;
  readonly clock: Clock;
  readonly execute: Execute;
}

const DESCRIBE_NETWORK = { "command-line": "info usernet" };
const RETRY_MS = 250;
const LOOK_INTERVAL_MS = 50;
// A guest that boots drops packets. A new connection reaches it sooner than QEMU's repetitions.
const QEMU_ATTEMPT_MS = 2_000;

/** Resolves when the port accepts connections. @throws the reason of `signal` */
export async function waitForPort(options: PortWatchOptions, signal: AbortSignal): Promise<void> {
  while (!(await isAccepted(options, signal))) await options.clock.delay(RETRY_MS, signal);
}

/** Resolves when the port of a guest in a private network accepts connections. @throws the reason of `signal` */
export async function waitForPrivatePort(
  network: GuestInterfaces,
  { vmId, port, clock }: { readonly vmId: string; readonly port: number; readonly clock: Clock },
  signal: AbortSignal,
): Promise<void> {
  while (!(await network.isListening(vmId, port, signal))) await clock.delay(RETRY_MS, signal);
}

async function isAccepted(options: PortWatchOptions, signal: AbortSignal): Promise<boolean> {
  const { port, clock, execute } = options;
  signal.throwIfAborted();
  const host = port.hostAddress === ANY_ADDRESS ? "127.0.0.1" : port.hostAddress;
  const socket = connect({ host, port: port.hostPort });
  let hasData = false;
  socket.once("data", () => (hasData = true));
  // Nothing forwards the port at this moment.
  socket.once("error", () => {});
  const startMs = clock.monotonicMs();
  try {
    for (;;) {
      const network = await query(execute, "human-monitor-command", DESCRIBE_NETWORK).catch(() => undefined);
      if (network === undefined) return false;
      if (hasData || isConnected(network, port.guestPort)) return true;
      if (socket.closed || clock.monotonicMs() - startMs >= QEMU_ATTEMPT_MS) return false;
      await clock.delay(LOOK_INTERVAL_MS, signal);
    }
  } finally {
    socket.destroy();
  }
}

const UNCONNECTED: ReadonlySet<string> = new Set(["HOST_FORWARD", "SYN_SENT", "SYN_RCVD", "CLOSED", "LISTEN"]);

/** Returns whether the guest has accepted a connection to this port. */
export function isConnected(network: string, guestPort: number): boolean {
  const connections = network.matchAll(/^\s*TCP\[(\w+)\]\s+\d+\s+\S+\s+\d+\s+(\S+)\s+(\d+)\s/gm);
  // With egress, the list also has the connections that the guest has opened.
  return connections.some(
    ([, state = "", address, port]) =>
      address === userNetworkAddresses.guest && Number(port) === guestPort && !UNCONNECTED.has(state),
  );
}
