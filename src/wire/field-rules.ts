/** A mapping takes these rules for the fields that its conventions do not cover. See `mapping.ts`. */

/** Converts one value. In a list it converts each item, and the items that it reads as undefined are left out. */
export interface Codec<Value, Wire> {
  readonly toWire: (value: Value) => Wire;
  readonly fromWire: (wire: Wire) => Value;
}

/** This codec reads values that this version does not know as undefined. */
export interface PartialCodec<Value, Wire, Written = Wire> {
  readonly toWire: (value: Value) => Written;
  readonly fromWire: (wire: Wire) => Value | undefined;
}

/** The model declares a property as `name: T`, as `name: T | undefined`, or as `name?: T`. */
export type Presence = "required" | "undefined" | "omitted";

export interface FieldRule {
  readonly toWire?: (value: never) => unknown;
  readonly fromWire?: (wire: never) => unknown;
  /** The model's name for the field, where the public API has another one. */
  readonly property?: string;
  readonly presence?: Presence;
}

/** An absent message is read like an empty one. */
export const required = withPresence("required");
/** An absent or empty field is read as undefined. */
export const orUndefined = withPresence("undefined");
/** An absent or empty field is left out of the model's value. */
export const omitEmpty = withPresence("omitted");

function withPresence<P extends Presence>(presence: P) {
  return <Rule extends object = object>(rule?: Rule) => ({ ...rule, presence }) as NoInfer<Rule> & { presence: P };
}

/** The field is a string that holds one of these words. */
export function oneOf<const Word extends string>(words: readonly Word[]): PartialCodec<Word, string> {
  return { toWire: (word) => word, fromWire: (text) => words.find((word) => word === text) };
}

/** Reads unknown values as `fallback`. Choose one that does no harm when a newer version has meant something else. */
export function orElse<Value, Wire, Written>(codec: PartialCodec<Value, Wire, Written>, fallback: NoInfer<Value>) {
  return { toWire: codec.toWire, fromWire: (wire: Wire): Value => codec.fromWire(wire) ?? fallback };
}

class UnknownValueError extends Error {}

/** Refuses unknown values, for fields that have no harmless fallback. */
export function orFail<Value, Wire, Written>(codec: PartialCodec<Value, Wire, Written>, what: string) {
  return {
    toWire: codec.toWire,
    fromWire(wire: Wire): Value {
      const value = codec.fromWire(wire);
      if (value === undefined) throw new UnknownValueError(`${JSON.stringify(wire)} is not a known ${what}`);
      return value;
    },
  };
}

/** Skips a whole message if `orFail` refuses one of its fields. */
export function ifKnown<Value, Wire>(codec: Codec<Value, Wire>): PartialCodec<Value, Wire> {
  return {
    toWire: codec.toWire,
    fromWire(wire) {
      try {
        return codec.fromWire(wire);
      } catch (error) {
        if (error instanceof UnknownValueError) return undefined;
        throw error;
      }
    },
  };
}

/** The model has the message's own type, such as a bigint that a number could not hold. */
export function unchanged<Value>(): Codec<Value, Value> {
  return { toWire: (value) => value, fromWire: (wire) => wire };
}
