/**
 * Preserves fields that this version does not know.
 *
 * A message of a newer version may contain unknown fields. They are kept with the decoded value under a symbol
 * (enumerable, so that a spread copies it; JSON ignores it) and written back when the value is encoded. So reading and
 * rewriting a record loses nothing.
 *
 * Each type of message has its own symbol. In another type, the numbers of these fields may be those of known fields,
 * so the sender of one message could write to any record into which its value is spread.
 */
import type { Message } from "@bufbuild/protobuf";

type Carrier = Readonly<Record<symbol, Message["$unknown"]>>;

const symbolsByType = new Map<string, symbol>();

/** Returns `value` with the unknown fields of its message. */
export function keepUnknown<T extends object>(value: T, { $typeName, $unknown }: Message): T {
  if ($unknown === undefined) return value;
  const symbol = symbolsByType.get($typeName) ?? Symbol(`unknown fields of ${$typeName}`);
  symbolsByType.set($typeName, symbol);
  return { ...value, [symbol]: $unknown };
}

/** Adds the unknown fields that `value` has kept for this type of message. */
export function restoreUnknown<M extends Message>(value: object, message: M): M {
  const symbol = symbolsByType.get(message.$typeName);
  const unknown = symbol && (value as Carrier)[symbol];
  if (unknown !== undefined) message.$unknown = [...unknown];
  return message;
}

/** Gives a record that is created again, instead of edited, the unknown fields of the one that it replaces. */
export function carryUnknown<T extends object>(previous: object | undefined, next: T): T {
  let carried = next;
  for (const symbol of symbolsByType.values()) {
    const unknown = (previous as Carrier | undefined)?.[symbol];
    if (unknown !== undefined) carried = { [symbol]: unknown, ...carried };
  }
  return carried;
}
