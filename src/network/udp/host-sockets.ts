/** Opens UDP ports of the host for the relay. */
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { systemCodeOf } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";
import { ANY_ADDRESS } from "#model/vm/vm-network.ts";
import { descriptorOf } from "#process/child-listener.ts";
import type { NetworkTools } from "../host/network-tools.ts";
import { keyOf, type UdpPort } from "./plan-udp-ports.ts";

/** Datagrams wait here while the relay is replaced. The kernel limits it to `net.core.rmem_max`. */
const RECEIVE_BUFFER_BYTES = 4 * 2 ** 20;
/** Like a floating address that the host lacks, it collides only with a program that listens at every address. */
const STAND_IN_ADDRESS = "127.255.255.254";

/** Returns why the relay cannot have the port. @param ownKeys the ports that it has */
export async function findObstacle(wanted: UdpPort, ownKeys: ReadonlySet<string>): Promise<string | undefined> {
  const { address, port, isFloating } = wanted;
  const overlapsOwn =
    address === ANY_ADDRESS
      ? ownKeys.values().some((key) => key.endsWith(`:${port}`))
      : ownKeys.has(keyOf({ address: ANY_ADDRESS, port }));
  // With SO_REUSEADDR, the relay would take the port away from another program that has set it too.
  const socket = createSocket({ type: "udp4", reuseAddr: overlapsOwn });
  try {
    await once(socket.bind(port, address), "listening");
    return undefined;
  } catch (error) {
    const code = systemCodeOf(error);
    if (code !== "EADDRNOTAVAIL") return code === "EADDRINUSE" ? "another program uses the port" : String(error);
    if (!isFloating) return "this host does not have the address";
    return await findObstacle({ ...wanted, address: STAND_IN_ADDRESS, isFloating: false }, ownKeys);
  } finally {
    socket.close();
  }
}

/**
 * @param start must pass the descriptors to a child before it waits for anything
 * @throws BlixardError TOOL_FAILED; errors of sockets and of `start`
 */
export async function listenOnHost(
  ports: readonly UdpPort[],
  tools: NetworkTools,
  start: (descriptors: readonly number[]) => Promise<unknown>,
): Promise<void> {
  // Node.js cannot bind an address that the host lacks, but a socket keeps its address when the host loses it.
  const borrowed = [...new Set(ports.flatMap(({ address, isFloating }) => (isFloating ? `${address}/32 dev lo` : [])))];
  await tools.ip(borrowed.map((each) => `address replace ${each} scope host valid_lft 5 preferred_lft 5`));
  const sockets = ports.map(bind);
  let started: Promise<unknown>;
  try {
    await Promise.all(sockets.map((socket) => once(socket, "listening")));
    started = start(sockets.map(descriptorOf));
    // It is awaited below.
    started.catch(() => {});
  } finally {
    // In the next turn of the event loop, Node.js would read from them.
    for (const socket of sockets) socket.close();
    await succeeds(tools.ip(borrowed.map((each) => `address delete ${each}`)));
  }
  await started;
}

function bind({ address, port }: UdpPort): Socket {
  return createSocket({ type: "udp4", reuseAddr: true, recvBufferSize: RECEIVE_BUFFER_BYTES }).bind(port, address);
}
