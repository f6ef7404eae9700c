/** Opens UDP ports of the host for the relay. */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { systemCodeOf } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";
import { ANY_ADDRESS } from "#model/vm/vm-network.ts";
import type { ChildChannel } from "#process/spawn.ts";
import type { NetworkTools } from "../host/network-tools.ts";
import { keyOf, type UdpPort } from "./plan-udp-ports.ts";
import { NO_MORE_PORTS } from "./relay-protocol.ts";

/** Datagrams wait here while the relay is busy. The kernel limits it to `net.core.rmem_max`. */
const RECEIVE_BUFFER_BYTES = 4 * 2 ** 20;
/** Like a floating address that the host lacks, it collides only with a program that listens at every address. */
const STAND_IN_ADDRESS = "127.255.255.254";

/** Returns why the relay cannot have the port. @param ownKeys the ports that it has */
export async function findObstacle(wanted: UdpPort, ownKeys: ReadonlySet<string>): Promise<string | undefined> {
  const { address, port, isFloating } = wanted;
  const isOpen = ownKeys.has(keyOf(wanted));
  if (isOpen && (isFloating || address === ANY_ADDRESS)) return undefined;
  const overlapsOwn =
    address === ANY_ADDRESS
      ? ownKeys.values().some((key) => key.endsWith(`:${port}`))
      : ownKeys.has(keyOf({ address: ANY_ADDRESS, port }));
  // With SO_REUSEPORT, the relay would share the port with another program of root that has set it too.
  const socket = createSocket({ type: "udp4", reusePort: overlapsOwn && !isOpen });
  try {
    // The host may have lost the address of an open port. Then no new relay could start, for any project.
    await once(socket.bind(isOpen ? 0 : port, address), "listening");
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
 * Starts a relay, and gives it a socket each time that it asks. Each socket takes datagrams away from the old relay,
 * so it is opened only when the new one runs.
 * @throws BlixardError TOOL_FAILED; errors of sockets and of `start`
 */
export async function listenOnHost(
  ports: readonly UdpPort[],
  tools: NetworkTools,
  start: (onChannel: (channel: ChildChannel) => void) => Promise<unknown>,
): Promise<void> {
  const asking = Promise.withResolvers<ChildChannel>();
  const started = start((channel) => channel.once("message", () => asking.resolve(channel)));
  await Promise.race([asking.promise, started]);
  const channel = await asking.promise;
  // Node.js cannot bind an address that the host lacks, but a socket keeps its address when the host loses it.
  const borrowed = [...new Set(ports.flatMap(({ address, isFloating }) => (isFloating ? `${address}/32 dev lo` : [])))];
  try {
    await tools.ip(borrowed.map((each) => `address replace ${each} scope host valid_lft 5 preferred_lft 5`));
    for (const port of ports) {
      await passSocket(port, channel);
      await Promise.race([once(channel, "message"), started]);
    }
    channel.send(NO_MORE_PORTS);
  } finally {
    await succeeds(tools.ip(borrowed.map((each) => `address delete ${each}`)));
  }
  await started;
}

async function passSocket(port: UdpPort, channel: ChildChannel): Promise<void> {
  const socket = createSocket({ type: "udp4", reusePort: true, recvBufferSize: RECEIVE_BUFFER_BYTES });
  try {
    await once(socket.bind(port.port, port.address), "listening");
    await new Promise((sent) => channel.send(keyOf(port), socket, sent));
  } finally {
    // In the next turn of the event loop, Node.js would read from it.
    socket.close();
  }
}
