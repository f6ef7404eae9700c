/**
 * Remembers shapes, so that a statement that comes again is not folded again, and equal shapes are one object. The
 * cache has two generations: when the young one is full, the old one is discarded, except for what was used meanwhile.
 */
import type { CallShape, Protocol } from "../call.ts";

const DEFAULT_LIMIT_BYTES = 4 * 1024 * 1024;
/** An entry of a map, the shape, and the headers of their strings take about this much. */
const ENTRY_BYTES = 200;

export class ShapeCache {
  readonly #generationBytes: number;
  #young = new Map<string, CallShape>();
  #old = new Map<string, CallShape>();
  #youngBytes = 0;

  constructor(limitBytes = DEFAULT_LIMIT_BYTES) {
    this.#generationBytes = limitBytes / 2;
  }

  find(key: string): CallShape | undefined {
    const shape = this.#young.get(key);
    if (shape !== undefined) return shape;
    const old = this.#old.get(key);
    return old === undefined ? undefined : this.add(key, old);
  }

  /** Returns the equal shape that the cache already has, or else this one. */
  add(key: string, shape: CallShape): CallShape {
    const identity = `\0${shape.protocol} ${shape.text}`;
    if (this.#youngBytes > this.#generationBytes)
      [this.#old, this.#young, this.#youngBytes] = [this.#young, new Map(), 0];
    let known = this.#young.get(identity);
    if (known === undefined) {
      known = this.#old.get(identity) ?? detached(shape);
      this.#young.set(identity, known);
      this.#youngBytes += ENTRY_BYTES + identity.length + bytesOfShape(known);
    }
    this.#young.set(key, known);
    this.#youngBytes += ENTRY_BYTES + key.length;
    return known;
  }
}

export function bytesOfShape({ text, summary }: CallShape): number {
  return 2 * (text.length + summary.length);
}

/** Returns the shape of a call that has nothing but a name. */
export function namedShape(protocol: Protocol, operation: string, text = operation): CallShape {
  return { protocol, operation, text, summary: text, target: undefined };
}

/** A part of a string keeps the whole string alive in V8, so the shape gets strings of its own. */
function detached(shape: CallShape): CallShape {
  const copy = (text: string): string => Buffer.from(text).toString();
  const { protocol, operation, text, summary, target } = shape;
  return {
    protocol,
    operation: copy(operation),
    text: copy(text),
    summary: copy(summary),
    target: target === undefined ? undefined : copy(target),
  };
}
