/** Objects on their way to nodes. They are encoded, so that a server does this once for all nodes. */

export interface DeliveredObject {
  /** Name of a kind, or of a derived kind. */
  readonly kind: string;
  readonly id: string;
  /** The kind's message. Undefined: the object was deleted, or the node no longer needs it. */
  readonly value: Uint8Array | undefined;
}

/** Changes that belong together. */
export interface ObjectUpdate {
  /** These are all objects that the node needs. Only the first update of a stream is a snapshot. */
  readonly isSnapshot: boolean;
  readonly objects: readonly DeliveredObject[];
}

export function keyOf({ kind, id }: Pick<DeliveredObject, "kind" | "id">): string {
  return `${kind}/${id}`;
}

export function isSameValue(one: Uint8Array | undefined, other: Uint8Array | undefined): boolean {
  return one?.length === other?.length && (one?.every((byte, index) => byte === other?.[index]) ?? true);
}
