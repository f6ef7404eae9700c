/**
 * Broadcasts by which a holder hands an address over without the seconds that ARP needs to show that it is free. They only
 * save time: if a firewall drops them, the address moves a little later.
 *
 * They are not signed. No router passes them on, and only root can use their port. Root on a machine of the LAN could take
 * the address with ARP anyway.
 */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { NOTICE_PORT } from "./holder-protocol.ts";

/** `taking`: the sender is about to take the address from an unhealthy node. `finished`: that node's connections have ended. */
const noticeSchema = z.object({
  kind: z.enum(["free", "taken", "taking", "finished"]),
  address: z.string(),
  nodeId: z.string(),
});
export type Notice = z.output<typeof noticeSchema>;

const BROADCAST_ADDRESS = "255.255.255.255";

/** A node also gets its own notices. @throws errors of the socket */
export async function listenForNotices(onNotice: (notice: Notice, senderAddress: string) => void): Promise<void> {
  const socket = createSocket({ type: "udp4", reuseAddr: true }, (message, { address, port }) => {
    const notice = port === NOTICE_PORT ? matchJson(noticeSchema, message.toString()) : undefined;
    if (notice !== undefined) onNotice(notice, address);
  });
  await once(socket.bind(NOTICE_PORT, BROADCAST_ADDRESS), "listening");
}

/** @param hostAddress the kernel uses the interface that has this address. @throws errors of the socket */
export async function sendNotice(notice: Notice, hostAddress: string): Promise<void> {
  await using socket = createSocket({ type: "udp4", reuseAddr: true });
  await once(socket.bind(NOTICE_PORT, hostAddress), "listening");
  socket.setBroadcast(true);
  await new Promise((resolve) => socket.send(JSON.stringify(notice), NOTICE_PORT, BROADCAST_ADDRESS, resolve));
}
