/** Remembers the shapes of one connection's prepared statements, or of its portals. The oldest give way to new ones. */
import type { CallShape, Protocol } from "../call.ts";
import { bytesOfShape, namedShape } from "../shapes/shape-cache.ts";
import type { DecoderContext } from "./conversation.ts";

/** Rails keeps 1,000 statements for each connection, and other drivers keep fewer. */
export const MOST_PREPARED_STATEMENTS = 1_024;
/** An entry of a map, with a name of up to 63 bytes. */
const ENTRY_BYTES = 128;

/** Statements that were prepared before the connection was first seen have this shape. */
export function unknownStatement(protocol: Protocol): CallShape {
  return namedShape(protocol, "EXECUTE", "(prepared earlier)");
}

export class PreparedStatements<Name extends string | number> {
  readonly #context: DecoderContext;
  #shapes: Map<Name, CallShape> | undefined;

  constructor(context: DecoderContext) {
    this.#context = context;
  }

  get(name: Name): CallShape | undefined {
    return this.#shapes?.get(name);
  }

  /** Without room, the name becomes unknown. */
  set(name: Name, shape: CallShape): void {
    const shapes = (this.#shapes ??= new Map<Name, CallShape>());
    if (shapes.get(name) === shape) return;
    this.delete(name);
    const [oldest] = shapes.size >= MOST_PREPARED_STATEMENTS ? shapes.keys() : [];
    if (oldest !== undefined) this.delete(oldest);
    const { budget, preparedShapes } = this.#context;
    const users = preparedShapes.get(shape) ?? 0;
    if (!budget.take(ENTRY_BYTES + (users === 0 ? ENTRY_BYTES + bytesOfShape(shape) : 0))) return;
    preparedShapes.set(shape, users + 1);
    shapes.set(name, shape);
  }

  delete(name: Name): void {
    const shape = this.#shapes?.get(name);
    if (shape === undefined) return;
    this.#shapes?.delete(name);
    const { budget, preparedShapes } = this.#context;
    const users = (preparedShapes.get(shape) ?? 1) - 1;
    if (users === 0) preparedShapes.delete(shape);
    else preparedShapes.set(shape, users);
    budget.release(ENTRY_BYTES + (users === 0 ? ENTRY_BYTES + bytesOfShape(shape) : 0));
  }

  clear(): void {
    for (const name of this.#shapes?.keys() ?? []) this.delete(name);
  }
}
