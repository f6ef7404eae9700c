/**
 * Converts between a type of the model and a message that has the same fields. The descriptor is read once, when the
 * mapping is defined. These conventions need no code:
 *
 *   message                               model
 *   string, bool, bytes, double, map      the same
 *   any integer                           number, which is rounded when it is written
 *   Timestamp time, Duration pause        timeMs: number, pauseMs: number
 *   repeated T names                      names: readonly T[]
 *   optional T name                       name?: T
 *   Part part                             part?: Part, by the same conventions
 *
 * Any other field needs a rule from `field-rules.ts`, or the mapping of its message. The compiler names such fields
 * (`mapping-check.ts`). A mapping keeps unknown fields. It checks no limits: the handler of a call does.
 *
 * Conversions by hand would be a little faster, but could silently forget an optional field. Generated types as the
 * model would bring `bigint` and unchecked strings into every rule. Each union of words names its own fallback, because
 * the harmless reading of an unknown word differs from field to field.
 */
import {
  create,
  type DescField,
  type DescMessage,
  type Message,
  type MessageShape,
  ScalarType,
} from "@bufbuild/protobuf";
import { durationMs, DurationSchema, TimestampSchema } from "@bufbuild/protobuf/wkt";
import { BlixardError } from "#base/errors.ts";
import { type Codec, type FieldRule, type Presence, unchanged } from "./field-rules.ts";
import type { FieldName, MatchingSchema, Merged, WritableSchema } from "./mapping-check.ts";
import { durationToMessage, timeFromMessage, timeToMessage } from "./common-codec.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";

export interface Mapping<Model, M extends Message> extends Codec<Model, M> {
  readonly schema: DescMessage;
}

type RulesFor<D extends DescMessage> = { readonly [Name in FieldName<MessageShape<D>>]?: FieldRule };

/** It takes two calls, because TypeScript cannot infer some type arguments of a call and be given the others. */
export function mapModel<Model extends object>() {
  return {
    to<D extends DescMessage, const Rules extends RulesFor<D> = object>(
      schema: MatchingSchema<Model, D, Rules>,
      rules?: Rules,
    ): Mapping<Model, MessageShape<D>> {
      return compileMessage(schema, rules);
    },
    /** The message has the fields of all kinds of a union, and all are read. So test `kind`, and never use `in`. */
    unionTo<D extends DescMessage, const Rules extends RulesFor<D>>(
      schema: MatchingSchema<Merged<Model>, D, Rules>,
      rules: Rules,
    ): Mapping<Model, MessageShape<D>> {
      return compileMessage(schema, rules);
    },
    /** Returns only the encoder, for a message that shows a part of the model. */
    oneWayTo<D extends DescMessage, const Rules extends RulesFor<D> = object>(
      schema: WritableSchema<Model, D, Rules>,
      rules?: Rules,
    ): (value: Model) => MessageShape<D> {
      return compileMessage<Model, MessageShape<D>>(schema, rules).toWire;
    },
  };
}

/** Reads a part that every response of its kind has. @throws BlixardError INTERNAL if it is missing */
export function readPart<Model, M extends Message>(mapping: Mapping<Model, M>, part: M | undefined): Model {
  if (part === undefined) throw new BlixardError("INTERNAL", `the other node's response has no ${mapping.schema.name}`);
  return mapping.fromWire(part);
}

type Properties = Record<string, unknown>;

interface CompiledField extends Codec<unknown, unknown> {
  readonly name: string;
  readonly property: string;
  readonly presence: Presence;
}

// The casts below are safe, because `mapModel` has compared the types.
function compileMessage<Model extends object, M extends Message>(
  schema: DescMessage,
  rules: Readonly<Record<string, FieldRule | undefined>> = {},
): Mapping<Model, M> {
  const fields = schema.fields.map((field) => compileField(field, rules[field.localName]));
  return {
    schema,
    toWire(model) {
      const message: Properties = create(schema);
      for (const { name, property, toWire } of fields) {
        const value = (model as Properties)[property];
        if (value !== undefined) message[name] = toWire(value);
      }
      return restoreUnknown(model, message as M);
    },
    fromWire(message) {
      const entries: [string, unknown][] = [];
      for (const { name, property, presence, fromWire } of fields) {
        const value = fromWire((message as Properties)[name]);
        if (value !== undefined || presence !== "omitted") entries.push([property, value]);
      }
      // If the properties were assigned one by one, V8 would keep a large record as a hash table, at several times the size.
      return keepUnknown(Object.fromEntries(entries) as Model, message);
    },
  };
}

function compileField(field: DescField, rule: FieldRule = {}): CompiledField {
  if (field.oneof !== undefined) throw new Error(`${field.toString()} is in a oneof, which a mapping cannot convert`);
  const name = field.localName;
  const isTime = timeCodecs.has(field.message?.typeName);
  const canBeAbsent = field.fieldKind === "message" || field.proto.proto3Optional;
  const property = rule.property ?? (isTime ? `${name}Ms` : name);
  const presence = rule.presence ?? (canBeAbsent && !isTime ? "omitted" : "required");
  const item = (rule.toWire === undefined ? conventionFor(field) : rule) as Codec<unknown, unknown>;
  const { toWire, fromWire: read } = field.fieldKind === "list" ? listOf(item) : item;

  function fromWire(wire: unknown): unknown {
    if (presence === "required") return read(wire ?? (field.message && create(field.message)));
    const isMissing = canBeAbsent ? wire === undefined : isEmpty(wire);
    return isMissing ? undefined : read(wire);
  }

  return { name, property, presence, toWire, fromWire };
}

const timeCodecs = new Map<string | undefined, FieldRule>([
  [TimestampSchema.typeName, { toWire: timeToMessage, fromWire: timeFromMessage }],
  [DurationSchema.typeName, { toWire: durationToMessage, fromWire: durationMs }],
]);

function conventionFor(field: DescField): FieldRule {
  if (field.fieldKind === "map") {
    const copy = (map: object) => ({ ...map });
    return { toWire: copy, fromWire: copy };
  }
  if (field.message !== undefined) return timeCodecs.get(field.message.typeName) ?? compileMessage(field.message);
  switch (field.scalar) {
    case ScalarType.INT64:
    case ScalarType.UINT64:
    case ScalarType.SINT64:
    case ScalarType.FIXED64:
    case ScalarType.SFIXED64:
      return { toWire: (value: number) => BigInt(Math.round(value)), fromWire: Number };
    case ScalarType.INT32:
    case ScalarType.UINT32:
      return { toWire: Math.round, fromWire: Number };
    default:
      return unchanged();
  }
}

function listOf({ toWire, fromWire }: Codec<unknown, unknown>): Codec<unknown, unknown> {
  return {
    toWire: (values) => (values as unknown[]).map((value) => toWire(value)),
    fromWire(items) {
      const values = (items as unknown[]).map((item) => fromWire(item));
      // The result of `filter` has spare capacity, which a cached record would keep.
      return values.includes(undefined) ? values.filter((value) => value !== undefined) : values;
    },
  };
}

function isEmpty(wire: unknown): boolean {
  if (Array.isArray(wire) || wire instanceof Uint8Array) return wire.length === 0;
  return wire instanceof Object ? Object.keys(wire).length === 0 : !wire;
}
