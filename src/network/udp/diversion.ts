/**
 * Diverts the datagrams of an old relay's sockets to those of the new relay, and loses none.
 *
 * Linux spreads datagrams over all sockets that share a port, and drops those that wait in one that closes. But it skips a
 * socket that is connected to somebody else. Node.js cannot send from such a socket, so it is disconnected for each datagram.
 */
import type { Socket } from "node:dgram";
import { setImmediate } from "node:timers/promises";

/** Nothing comes from there. */
const DISCARD = { port: 9, address: "127.0.0.1" };
/** Under a flood, a few datagrams get in whenever one goes out. */
const MAXIMUM_TURNS = 1_000;

export class Diversion {
  readonly #diverted = new Set<Socket>();
  readonly #connected = new Set<Socket>();
  #sentCount = 0;

  add(socket: Socket): void {
    this.#diverted.add(socket);
    this.#connect(socket);
  }

  /** Call this before the socket is closed. */
  delete(socket: Socket): void {
    this.#diverted.delete(socket);
    this.#disconnect(socket);
  }

  send(socket: Socket, message: Buffer, port: number, address: string, onError: () => void): void {
    this.#sentCount += 1;
    this.#disconnect(socket);
    socket.send(message, port, address, (error) => {
      if (error) onError();
      this.#connect(socket);
    });
  }

  /** Resolves when the sockets have had a whole turn of the event loop without a datagram to pass on. */
  async whenQuiet(): Promise<void> {
    await setImmediate();
    for (let [turn, before] = [0, -1]; turn < MAXIMUM_TURNS && before !== this.#sentCount; turn++) {
      before = this.#sentCount;
      await setImmediate();
    }
  }

  #connect(socket: Socket): void {
    if (!this.#diverted.has(socket) || this.#connected.has(socket)) return;
    this.#connected.add(socket);
    // It fails at a floating address that the host lacks, where nothing arrives anyway.
    socket.connect(DISCARD.port, DISCARD.address, (error?: Error) => error && this.#connected.delete(socket));
  }

  #disconnect(socket: Socket): void {
    if (this.#connected.delete(socket)) socket.disconnect();
  }
}
