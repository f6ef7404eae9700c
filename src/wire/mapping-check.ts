/**
 * Lets the compiler compare a type of the model with a message. These types repeat the conventions of `mapping.ts`.
 * If the two differ, the error names the fields: "… is not assignable to { fieldsThatDiffer: "field epoch" }".
 */
import type { DescMessage, Message, MessageShape } from "@bufbuild/protobuf";
import type { Duration, Timestamp } from "@bufbuild/protobuf/wkt";
import type { Codec } from "./field-rules.ts";

export type FieldName<M> = Exclude<keyof M & string, keyof Message>;

/** Accepts the schema if both have the same fields, with the same types and the same presence. */
export type MatchingSchema<Model, D extends DescMessage, Rules> = Accept<D, Differences<Model, MessageShape<D>, Rules>>;

/** Accepts the schema if the model has a value for each of its fields. */
export type WritableSchema<Model, D extends DescMessage, Rules> = Accept<D, Unwritable<Model, MessageShape<D>, Rules>>;

/** Has the properties of all kinds of a union. Parameters of a union of functions are inferred as an intersection. */
export type Merged<Union> = Pick<Union, "kind" & keyof Union> &
  (TakesEachKind<Union> extends (fields: infer All) => void ? All : never);
type TakesEachKind<Union> = Union extends object ? (fields: Omit<Union, "kind">) => void : never;

/** Without the template, the error would show the name of the type that computes the fields. */
type Accept<D, Names> = [Names] extends [never] ? D : DescMessage & { fieldsThatDiffer: `field ${Names & string}` };

type Differences<Model, M, Rules> =
  | Unwritable<Model, M, Rules>
  | Unreadable<Model, M, Rules>
  | Exclude<keyof Model, { [F in FieldName<M>]: PropertyOf<M, Rules, F> }[FieldName<M>]>
  | Exclude<keyof Rules, FieldName<M>>;

type Unwritable<Model, M, Rules> = {
  [F in FieldName<M>]: PropertyOf<M, Rules, F> extends infer P extends keyof Model
    ? Unless<Same<IsList<Model[P]>, IsList<M[F]>> | CanWrite<Item<Model[P]>, Item<M[F]>, RuleOf<Rules, F>>, F>
    : F;
}[FieldName<M>];

type Unreadable<Model, M, Rules> = {
  [F in FieldName<M>]: PropertyOf<M, Rules, F> extends infer P extends keyof Model
    ?
        | Unless<Same<DeclaredPresence<Model, P>, ReadPresence<M[F], RuleOf<Rules, F>>>, F>
        | Unless<CanRead<Model[P], Item<M[F]>, RuleOf<Rules, F>>, F>
    : F;
}[FieldName<M>];

type CanWrite<Value, Wire, Rule> = Rule extends { toWire: unknown }
  ? Extends<Rule["toWire"], Codec<Value, Wire>["toWire"]>
  : [Plain<Wire>] extends [Message]
    ? Extends<Unwritable<Value, Wire, object>, never>
    : Extends<Value, Plain<Wire>>;

type CanRead<Property, Wire, Rule> = Rule extends { fromWire: unknown }
  ? Extends<Rule["fromWire"], (wire: Wire) => IsList<Property> extends true ? Item<Property> | undefined : Property>
  : [Plain<Wire>] extends [Message]
    ? Extends<Differences<Item<Property>, Wire, object>, never>
    : Extends<Plain<Wire>, Item<Property>>;

type PropertyOf<M, Rules, F extends FieldName<M>> =
  RuleOf<Rules, F> extends { property: infer P } ? P : Item<M[F]> extends Time ? `${F}Ms` : F;

type DeclaredPresence<Model, P extends keyof Model> =
  object extends Pick<Model, P> ? "omitted" : undefined extends Model[P] ? "undefined" : "required";

type ReadPresence<Field, Rule> = Rule extends { presence: infer P }
  ? P
  : Item<Field> extends Time
    ? "required"
    : undefined extends Field
      ? "omitted"
      : "required";

type Time = Timestamp | Duration;
type Plain<Wire> = Wire extends bigint | Time ? number : Wire;
type RuleOf<Rules, F> = F extends keyof Rules ? Rules[F] : object;
type Item<T> = T extends readonly (infer Each)[] ? Each : Exclude<T, undefined>;
type IsList<T> = Extends<T, readonly unknown[] | undefined>;
type Extends<A, B> = [A] extends [B] ? true : false;
type Same<A, B> = Extends<[A, B], [B, A]>;
type Unless<Checks, Name> = false extends Checks ? Name : never;
