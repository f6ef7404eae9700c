/** The guest's end of the channel, played by a test: it sends what no real agent would. */
import { type Duplex, duplexPair } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import * as frames from "#runtime/qemu/channel/frames.ts";

export class ScriptedAgent {
  /** The node's end. */
  readonly stream: Duplex;
  /** The words of the session's requests, by their streams. */
  readonly requests = new Map<number, readonly string[]>();
  /** All that the node has sent, as Latin-1. */
  received = "";
  sessions = 0;
  /** Answers a request with these words. Undefined: not yet. */
  answer: (words: readonly string[]) => readonly string[] | undefined = () => undefined;
  answersHello = true;
  readonly #own: Duplex;
  #trailer = 0;

  constructor() {
    [this.stream, this.#own] = duplexPair();
    this.#own.on("readable", () => setImmediate(() => this.#read()));
  }

  write(bytes: Buffer | string): void {
    this.#own.write(bytes);
  }

  send(type: frames.Frame["type"], stream: number, payload: Buffer = Buffer.alloc(0), lane = 1): void {
    this.write(frames.encodeFrame({ type, stream, lane, payload }, this.#trailer++));
  }

  /** The stream of the latest request with this name. */
  async awaitRequest(name: string): Promise<number> {
    for (let turn = 0; turn < 1_000; turn++) {
      const found = [...this.requests].findLast(([, words]) => words[0] === name);
      if (found !== undefined) return found[0];
      await nextTurn();
    }
    throw new Error(`the node has not sent the request ${name}`);
  }

  #read(): void {
    let bytes = (this.#own.read() as Buffer | null) ?? Buffer.alloc(0);
    this.received += bytes.toString("latin1");
    // The node only writes whole lines and frames.
    while (bytes.length > 0) {
      const length = bytes[0] === 0x1e ? bytes.indexOf("\n") + 1 : 16 + bytes.readUInt32LE(8);
      this.#take(bytes.subarray(0, length));
      bytes = bytes.subarray(length);
    }
  }

  #take(piece: Buffer): void {
    const id = /^.\{"blixard":1,"type":"hello","id":"(\w+)"/.exec(piece.toString())?.[1];
    if (id !== undefined && this.answersHello) {
      this.sessions++;
      this.requests.clear();
      this.#trailer = frames.firstTrailerOf(id);
      this.write(piece);
    } else if (frames.frameTypes[piece.readUInt16LE(0) - 1] === "open") {
      const [stream, words] = [piece.readUInt32LE(4), frames.decodeWords(piece.subarray(12, -4))];
      this.requests.set(stream, words);
      const answer = this.answer(words);
      if (answer !== undefined) this.send("result", stream, frames.encodeWords(answer));
    }
  }
}
