/**
 * Spans or log records that wait for their export, as encoded requests. Each item is encoded when it arrives. Later, it
 * would have to be read from memory again, and until then the garbage collector would have to keep it.
 *
 * Consecutive items with the same resource and scope form a group. A request is complete before it would exceed a
 * limit.
 */
import { type ItemOrigin, openGroup } from "./encode/encode-common.ts";
import { type EncodedRequest, MAXIMUM_REQUEST_BYTES, type RequestLimits } from "./encode/encoded-request.ts";
import { ProtobufWriter } from "./encode/protobuf-writer.ts";

/** Encodes the items of one signal. */
export interface ItemEncoding<T> {
  originOf(item: T): ItemOrigin;
  /** Writes the item as this field of its group. */
  write(writer: ProtobufWriter, field: number, item: T): void;
}

const DEFAULT_LIMITS: RequestLimits = { targetBytes: MAXIMUM_REQUEST_BYTES, maximumBytes: MAXIMUM_REQUEST_BYTES };

export class RequestQueue<T> {
  readonly #encoding: ItemEncoding<T>;
  readonly #limits: RequestLimits;
  readonly #maximumItems: number;
  readonly #complete: EncodedRequest[] = [];
  #completeBytes = 0;
  /** Contains the last request, which is not complete. */
  readonly #writer = new ProtobufWriter();
  #openItems = 0;
  /** The last group, while its messages are open. */
  #group: { readonly origin: ItemOrigin; readonly close: () => void } | undefined;
  #items = 0;

  /** @param maximumItems of one request */
  constructor(encoding: ItemEncoding<T>, limits = DEFAULT_LIMITS, maximumItems = Number.POSITIVE_INFINITY) {
    this.#encoding = encoding;
    this.#limits = limits;
    this.#maximumItems = maximumItems;
  }

  /** Number of waiting items. */
  get items(): number {
    return this.#items;
  }

  get bytes(): number {
    return this.#completeBytes + this.#writer.length;
  }

  get hasCompleteRequest(): boolean {
    return this.#complete.length > 0;
  }

  /** Returns false if the item is too large for any request. @throws if it cannot be encoded */
  add(item: T): boolean {
    if (!this.#tryAdd(item)) {
      if (this.#openItems === 0) return false;
      this.#completeRequest();
      if (!this.#tryAdd(item)) return false;
    }
    this.#items++;
    if (++this.#openItems >= this.#maximumItems) this.#completeRequest();
    return true;
  }

  /** Removes and returns the oldest request, complete or not. Undefined if no items wait. */
  take(): EncodedRequest | undefined {
    if (!this.hasCompleteRequest && this.#openItems > 0) this.#completeRequest();
    const request = this.#complete.shift();
    if (request === undefined) return undefined;
    this.#items -= request.items;
    this.#completeBytes -= request.bytes.length;
    return request;
  }

  #tryAdd(item: T): boolean {
    const origin = this.#encoding.originOf(item);
    const beginsGroup = this.#group === undefined || !isSameOrigin(this.#group.origin, origin);
    if (beginsGroup) this.#closeGroup();
    const before = this.#writer.length;
    let fits = false;
    try {
      if (beginsGroup) this.#group = { origin, close: openGroup(this.#writer, origin) };
      this.#encoding.write(this.#writer, 2, item);
      fits = this.#writer.length <= (this.#openItems === 0 ? this.#limits.maximumBytes : this.#limits.targetBytes);
    } finally {
      if (!fits) {
        this.#writer.truncate(before);
        if (beginsGroup) this.#group = undefined;
      }
    }
    return fits;
  }

  #closeGroup(): void {
    this.#group?.close();
    this.#group = undefined;
  }

  #completeRequest(): void {
    this.#closeGroup();
    const bytes = this.#writer.take();
    this.#complete.push({ bytes, items: this.#openItems });
    this.#completeBytes += bytes.length;
    this.#openItems = 0;
  }
}

/** A request with one item. @throws if it is too large */
export function encodeRequest<T>(encoding: ItemEncoding<T>, item: T): Uint8Array {
  const queue = new RequestQueue(encoding);
  queue.add(item);
  const request = queue.take();
  if (request === undefined) throw new Error("the item is too large for a request");
  return request.bytes;
}

function isSameOrigin(one: ItemOrigin, other: ItemOrigin): boolean {
  return (
    one.resource === other.resource && one.scope.name === other.scope.name && one.scope.version === other.scope.version
  );
}
