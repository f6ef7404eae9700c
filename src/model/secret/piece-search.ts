/**
 * Finds many texts in one pass, with the algorithm of Aho and Corasick. A guest's owner chooses both the texts and the
 * data, so the time for a byte must not depend on them. Pure.
 */

/** A state stands for the longest beginning of a piece with which the data ends. The first state is 0. */
export class PieceSearch {
  /** For each state, the length of the longest piece that ends there. */
  readonly endedBytes: Uint8Array;
  /** For each state, the length of the longest beginning of a piece that may still go on. */
  readonly begunBytes: Uint8Array;
  /** Most bytes begin no piece, so the edges of the first state are in a faster table. */
  readonly #firstEdges = new Uint32Array(256);
  readonly #edges = new Map<number, number>();
  readonly #fallbacks: Uint32Array;

  /** Each piece has at most 255 bytes. */
  constructor(pieces: readonly Uint8Array[]) {
    const size = pieces.reduce((sum, { length }) => sum + length, 1);
    this.endedBytes = new Uint8Array(size);
    this.begunBytes = new Uint8Array(size);
    this.#fallbacks = new Uint32Array(size);
    // A state needs all shorter ones, so the pieces grow together.
    let paths = pieces.map((piece) => ({ piece, state: 0 }));
    for (let length = 1; paths.length > 0; length++) {
      for (const path of paths) {
        const byte = path.piece[length - 1] ?? 0;
        path.state = this.#edges.get(path.state * 256 + byte) ?? this.#add(path.state, byte);
        (path.piece.length === length ? this.endedBytes : this.begunBytes)[path.state] = length;
      }
      paths = paths.filter(({ piece }) => piece.length > length);
    }
  }

  next(state: number, byte: number): number {
    for (let from = state; from !== 0; from = this.#fallbacks[from] ?? 0) {
      const to = this.#edges.get(from * 256 + byte);
      if (to !== undefined) return to;
    }
    return this.#firstEdges[byte] ?? 0;
  }

  #add(parent: number, byte: number): number {
    const state = this.#edges.size + 1;
    const fallback = this.next(this.#fallbacks[parent] ?? 0, byte);
    this.#edges.set(parent * 256 + byte, state);
    if (parent === 0) this.#firstEdges[byte] = state;
    this.#fallbacks[state] = fallback;
    for (const lengths of [this.endedBytes, this.begunBytes]) lengths[state] = lengths[fallback] ?? 0;
    return state;
  }
}
