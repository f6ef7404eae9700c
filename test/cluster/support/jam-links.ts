/**
 * A program that keeps the queues towards some addresses busy, so that other packets wait in them for a varying time.
 * Arguments: the bytes that a queue holds, the time in which it empties, and the addresses.
 */
import { createSocket } from "node:dgram";
import { setTimeout as delay } from "node:timers/promises";

const DATAGRAM = Buffer.alloc(1_400);
const HEADER_BYTES = 42;
const DISCARD_PORT = 9;

async function jam(address: string, queueBytes: number, queueMs: number): Promise<never> {
  const socket = createSocket("udp4");
  for (;;) {
    for (let bytes = 0; bytes < queueBytes; bytes += DATAGRAM.length + HEADER_BYTES)
      socket.send(DATAGRAM, DISCARD_PORT, address, () => undefined);
    // The queue has some time left for the packets of the nodes.
    await delay(queueMs * (1.2 + Math.random() * 0.3));
  }
}

const [queueBytes, queueMs, ...addresses] = process.argv.slice(2);
await Promise.all(addresses.map((address) => jam(address, Number(queueBytes), Number(queueMs))));
