/**
 * The entry of this library: a decoder finds each packet's connection, and lets it read the packet.
 *
 *     packet ──► segment ──► connection ──► a stream for each side ──► conversation ──► parser ──► masking ──► listener
 */
import type { CallDecoder, CallListener } from "./call.ts";
import type { MemoryBudget } from "./memory-budget.ts";
import { Segment, tcpFlags } from "./packets/segment.ts";
import type { DecoderContext } from "./protocols/conversation.ts";
import type { ShapeCache } from "./shapes/shape-cache.ts";
import { ENTRY_BYTES, TcpConnection } from "./streams/tcp-connection.ts";

export interface CallDecoderOptions<Owner> {
  readonly listener: CallListener<Owner>;
  readonly budget: MemoryBudget;
  /** All decoders of a process should share one cache. */
  readonly shapes: ShapeCache;
}

/** The hash has 30 bits, so only a guest that tries can make this many connections share one. */
const MOST_WITH_SAME_HASH = 8;

export function createCallDecoder<Owner>(options: CallDecoderOptions<Owner>): CallDecoder {
  return new Decoder({ ...options, preparedShapes: new Map() });
}

class Decoder implements CallDecoder {
  readonly #context: DecoderContext;
  readonly #segment = new Segment();
  readonly #connections = new Map<number, TcpConnection>();
  connectionCount = 0;

  constructor(context: DecoderContext) {
    this.#context = context;
  }

  addPacket(linkType: number, bytes: Buffer, start: number, end: number, timeMs: number): void {
    const segment = this.#segment;
    if (!segment.read(linkType, bytes, start, Math.min(end, bytes.length))) return;
    const hash = segment.hash();
    let others = 0;
    for (let connection = this.#connections.get(hash); connection !== undefined; connection = connection.next) {
      const isFromClient = connection.isFromClient(segment);
      if (isFromClient === undefined) others++;
      else if (connection.isReplacedBy(segment)) this.#remove(hash, connection);
      else return connection.add(segment, isFromClient, bytes, timeMs);
    }
    const hasContent = segment.start < segment.end || (segment.flags & tcpFlags.syn) !== 0;
    if (!hasContent || (segment.flags & tcpFlags.reset) !== 0) return;
    if (others >= MOST_WITH_SAME_HASH || !this.#context.budget.take(ENTRY_BYTES))
      return this.#context.listener.lost(undefined, "memory");
    const connection = new TcpConnection(this.#context, segment, bytes, timeMs);
    connection.next = this.#connections.get(hash);
    this.#connections.set(hash, connection);
    this.connectionCount++;
    connection.add(segment, connection.isFromClient(segment) === true, bytes, timeMs);
  }

  expire(nowMs: number): void {
    const { budget } = this.#context;
    this.#removeWhere((connection) => connection.expire(nowMs, budget.isTight));
  }

  close(): void {
    this.#removeWhere(() => true);
  }

  #removeWhere(isOver: (connection: TcpConnection) => boolean): void {
    for (const [hash, first] of this.#connections)
      for (let connection: TcpConnection | undefined = first; connection !== undefined; connection = connection.next)
        if (isOver(connection)) this.#remove(hash, connection);
  }

  /** The connection keeps its `next`, so that a loop over the chain can go on. */
  #remove(hash: number, connection: TcpConnection): void {
    let before = this.#connections.get(hash);
    if (before !== connection) {
      while (before !== undefined && before.next !== connection) before = before.next;
      if (before !== undefined) before.next = connection.next;
    } else if (connection.next === undefined) {
      this.#connections.delete(hash);
    } else {
      this.#connections.set(hash, connection.next);
    }
    this.connectionCount--;
    this.#context.budget.release(ENTRY_BYTES);
    connection.close();
  }
}
