/** Counts the memory that decoders hold. A project's budget has the node's as its parent, so each project has a share. */

const TIGHT_SHARE = 0.75;

export class MemoryBudget {
  /** If the limit is lowered below what is used, decoders take nothing more, and soon forget idle connections. */
  limitBytes: number;
  readonly #parent: MemoryBudget | undefined;
  #usedBytes = 0;

  constructor(limitBytes: number, parent?: MemoryBudget) {
    this.limitBytes = limitBytes;
    this.#parent = parent;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  get isTight(): boolean {
    return this.#usedBytes > this.limitBytes * TIGHT_SHARE || this.#parent?.isTight === true;
  }

  /** Returns false, and takes nothing, if this budget or one above it has no room. */
  take(bytes: number): boolean {
    if (this.#usedBytes + bytes > this.limitBytes || this.#parent?.take(bytes) === false) return false;
    this.#usedBytes += bytes;
    return true;
  }

  release(bytes: number): void {
    this.#usedBytes -= bytes;
    this.#parent?.release(bytes);
  }
}
