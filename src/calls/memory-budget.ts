/** Counts the memory that decoders hold. A project's budget has the node's as its parent, so each project has a share. */

export class MemoryBudget {
  readonly #limitBytes: number;
  readonly #parent: MemoryBudget | undefined;
  #usedBytes = 0;

  constructor(limitBytes: number, parent?: MemoryBudget) {
    this.#limitBytes = limitBytes;
    this.#parent = parent;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** Returns false, and takes nothing, if this budget or one above it has no room. */
  take(bytes: number): boolean {
    if (this.#usedBytes + bytes > this.#limitBytes || this.#parent?.take(bytes) === false) return false;
    this.#usedBytes += bytes;
    return true;
  }

  release(bytes: number): void {
    this.#usedBytes -= bytes;
    this.#parent?.release(bytes);
  }
}
