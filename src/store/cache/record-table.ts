/** Each index of the cache has a table for each of its kinds of records, and a part of the view. */
import { setOrDelete } from "#base/maps.ts";
import type { KeyValue } from "../kv/key-value-store.ts";
import type { RecordKind } from "../kv/keys.ts";
import type { RecordCodec } from "../records/record-codec.ts";

/** Subscribers learn this about a changed record. */
export type Touched =
  /** `assignedTo`: the assignment to this node has changed. */
  | { readonly kind: "vm"; readonly id: string; readonly assignedTo?: string }
  | { readonly kind: "node" | "image"; readonly id: string }
  /** `of`: the name of its kind. */
  | { readonly kind: "object"; readonly of: string; readonly ids: readonly string[] }
  | { readonly kind: "traceRules" | "access" | "everything" };

/**
 * Stores a record of one kind, or deletes it if there is no entry. `first` is the first part of its key, and `second`
 * is the rest. Returns nothing if no subscriber has to act.
 * @throws BlixardError STORE_CORRUPT; then nothing has changed
 */
export type RecordTable = (first: string, second: string, entry: KeyValue | undefined) => Touched | undefined;

export type SomeTables = Partial<Record<RecordKind, RecordTable>>;

/** Returns a table for records that only have to be found by their ID. */
export function recordsIn<T>(
  table: Map<string, T>,
  decode: (entry: KeyValue) => T,
  touched?: (id: string) => Touched,
): RecordTable {
  return (id, _, entry) => {
    setOrDelete(table, id, entry && decode(entry));
    return touched?.(id);
  };
}

export function valueOf<T extends object>(codec: RecordCodec<T>): (entry: KeyValue) => T {
  return (entry) => codec.decode(entry).value;
}
