/**
 * Opens an encrypted connection to the server of one disk of a copy. Both sides prove that they know the key of the
 * ticket, which is new for each server. Source: "TLS support" in `doc/proto.md` of the NBD project.
 */
import { once } from "node:events";
import { connect as connectTcp, type Socket } from "node:net";
import { connect as connectTls, type TLSSocket } from "node:tls";
import { KEEP_ALIVE } from "#base/keep-alive.ts";
import type { ServerTicket } from "../ports.ts";

export const KEY_IDENTITY = "blixard";
/** The flags are "fixed newstyle" and "no zeroes". */
export const NBD_GREETING = Buffer.from("NBDMAGICIHAVEOPT\x00\x03", "latin1");

const CLIENT_FLAGS = Buffer.from([0, 0, 0, 3]);
const START_TLS = 5;
const ACK = 1;
const TIMEOUT_MS = 10_000;

/** The handshake of NBD continues with the next option. */
export async function connectSecurely({ host, port, key }: ServerTicket): Promise<TLSSocket> {
  const socket = connectTcp({ host, port, noDelay: true }).on("error", () => undefined);
  const timer = setTimeout(() => socket.destroy(new Error("there is no answer")), TIMEOUT_MS);
  try {
    await readExactly(socket, NBD_GREETING.length);
    socket.setKeepAlive(KEEP_ALIVE);
    socket.write(Buffer.concat([CLIENT_FLAGS, nbdOption(START_TLS)]));
    if ((await readExactly(socket, 20)).readUInt32BE(12) !== ACK) throw new Error("the server does not encrypt");
    const encrypted = connectTls({
      socket,
      minVersion: "TLSv1.3",
      ciphers: "TLS_AES_128_GCM_SHA256",
      pskCallback: () => ({ identity: KEY_IDENTITY, psk: Buffer.from(key, "hex") }),
      checkServerIdentity: () => undefined,
    }).on("error", () => undefined);
    socket.once("close", () => encrypted.destroy(socket.errored ?? new Error("the connection was closed")));
    await once(encrypted, "secureConnect");
    // A server that shows a certificate has not used the key.
    if (encrypted.getPeerX509Certificate() !== undefined) throw new Error("the server does not have the key");
    return encrypted;
  } catch (error) {
    socket.destroy();
    throw error;
  } finally {
    clearTimeout(timer);
  }
}

/** An option without data. */
export function nbdOption(option: number): Buffer {
  const message = Buffer.alloc(16);
  message.write("IHAVEOPT");
  message.writeUInt32BE(option, 8);
  return message;
}

/** Unlike `ByteReader`, it takes nothing else from the socket, which another reader gets afterwards. */
export function readExactly(socket: Socket, length: number): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    function read(): void {
      const data = length === 0 ? Buffer.alloc(0) : (socket.read(length) as Buffer | null);
      if (data === null && !socket.destroyed) return;
      socket.off("readable", read).off("close", read);
      if (data?.length === length) resolve(data);
      else reject(socket.errored ?? new Error("the connection was closed"));
    }
    socket.on("readable", read).on("close", read);
    read();
  });
}
