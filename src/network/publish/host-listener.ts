/** Opens a port of the host for a proxy. */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";
import { ANY_ADDRESS } from "#model/vm/vm-network.ts";
import { descriptorOf } from "#process/child-listener.ts";
import type { ServicePort } from "#model/network/network.ts";
import type { NetworkTools } from "../host/network-tools.ts";

export interface HostListener {
  readonly protocol: "tcp" | "udp";
  readonly address: string;
  readonly port: number;
  /** The host may not have the address yet. */
  readonly isFloating: boolean;
  /** Another listener of the same service has this port. */
  readonly sharesPort: boolean;
}

/** The last one serves the floating address, if the service has one. */
export function planListeners(
  { protocol, port, published }: ServicePort,
  floatingAddress: string | undefined,
): readonly HostListener[] {
  const isEverywhere = published?.hostAddress === ANY_ADDRESS;
  // A UDP socket without an address would answer from the host's own address, which clients ignore.
  const hasOwnListener = floatingAddress !== undefined && !(isEverywhere && protocol === "tcp");
  const common = { protocol, port: published?.hostPort ?? port, sharesPort: hasOwnListener && isEverywhere };
  return [
    ...(published === undefined || published.hostAddress === floatingAddress
      ? []
      : [{ ...common, address: published.hostAddress, isFloating: false }]),
    ...(hasOwnListener ? [{ ...common, address: floatingAddress, isFloating: true }] : []),
  ];
}

/**
 * @param start must pass the descriptor to a child before it waits for anything
 * @throws BlixardError PORT_TAKEN; errors of `start`
 */
export async function listenOnHost(
  listener: HostListener,
  tools: NetworkTools,
  start: (descriptor: number) => Promise<void>,
): Promise<void> {
  let started: Promise<void> | undefined;
  const open = (): Promise<void> => withSocket(listener, (descriptor) => void (started = start(descriptor)));
  try {
    await open().catch(async (error: unknown) => {
      if (!listener.isFloating || systemCodeOf(error) !== "EADDRNOTAVAIL") throw error;
      // Node.js cannot bind an address that the host lacks, but a socket keeps its address when the host loses it.
      const address = `${listener.address}/32 dev lo`;
      await tools.ip([`address replace ${address} scope host valid_lft 5 preferred_lft 5`]);
      try {
        await open();
        // It is awaited below.
        started?.catch(() => {});
      } finally {
        await succeeds(tools.ip([`address delete ${address}`]));
      }
    });
  } catch (cause) {
    throw new BlixardError("PORT_TAKEN", `cannot listen on ${listener.address}:${listener.port}/${listener.protocol}`, {
      cause,
      hint: "End the program that uses the port, or publish the service at another address or port. The node keeps trying.",
    });
  }
  await started;
}

/** Closes the socket before the next turn of the event loop, in which Node.js would read from it. */
async function withSocket(
  { protocol, address, port, sharesPort }: HostListener,
  use: (descriptor: number) => void,
): Promise<void> {
  const socket =
    protocol === "tcp"
      ? createServer().listen(port, address)
      : createSocket({ type: "udp4", reuseAddr: sharesPort }).bind(port, address);
  try {
    await once(socket, "listening");
    use(descriptorOf(socket));
  } finally {
    socket.close();
  }
}
