/**
 * Preserves fields that this version does not know.
 *
 * A message of a newer version may contain unknown fields. They are kept with the decoded value under a symbol
 * (enumerable, so that a spread copies it; JSON ignores it) and written back when the value is encoded. So reading and
 * rewriting a record loses nothing.
 *
 * They return only to the type of message from which they came. In another type, their numbers may be those of known
 * fields, so the sender of one message could write to any record into which its value is spread.
 */
import type { Message } from "@bufbuild/protobuf";

/** Schema version that this version writes. A record with a higher one keeps it. */
export const SCHEMA_VERSION = 1;

const wireRest = Symbol("what this version does not know of the record");

type UnknownFields = NonNullable<Message["$unknown"]>;

interface WireRest {
  readonly schemaVersion: number;
  /** By `placeOf`. */
  readonly unknown: Readonly<Record<string, UnknownFields>>;
}

interface Carrier {
  readonly [wireRest]?: WireRest;
}

/** Returns `value` with the unknown fields of its message. `slot` distinguishes nested messages of one value. */
export function keepUnknown<T extends object>(
  value: T,
  message: Message & { readonly schemaVersion?: number },
  slot = "self",
): T {
  const unknown = message.$unknown ?? [];
  const schemaVersion = message.schemaVersion ?? 0;
  if (unknown.length === 0 && schemaVersion <= SCHEMA_VERSION) return value;
  const before = (value as Carrier)[wireRest];
  const rest: WireRest = {
    schemaVersion: Math.max(schemaVersion, before?.schemaVersion ?? 0),
    unknown: { ...before?.unknown, [placeOf(message, slot)]: unknown },
  };
  return { ...value, [wireRest]: rest };
}

/** Returns `message` with the unknown fields and the schema version from `value`. */
export function restoreUnknown<M extends Message>(value: object, message: M, slot = "self"): M {
  const rest = (value as Carrier)[wireRest];
  const unknown = rest?.unknown[placeOf(message, slot)];
  if (unknown !== undefined && unknown.length > 0) message.$unknown = [...unknown];
  if (hasSchemaVersion(message) && slot === "self") {
    message.schemaVersion = Math.max(SCHEMA_VERSION, rest?.schemaVersion ?? 0);
  }
  return message;
}

/** Copies what `previous` has and `next` does not. For records that are created again instead of edited. */
export function carryUnknown<T extends object>(previous: object | undefined, next: T): T {
  const carrier: Carrier | undefined = previous;
  const rest = carrier?.[wireRest];
  if (rest === undefined || (next as Carrier)[wireRest] !== undefined) return next;
  return { ...next, [wireRest]: rest };
}

function placeOf({ $typeName }: Message, slot: string): string {
  return `${$typeName} ${slot}`;
}

function hasSchemaVersion(message: Message): message is Message & { schemaVersion: number } {
  return "schemaVersion" in message;
}
