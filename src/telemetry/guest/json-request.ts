/**
 * Converts OTLP/JSON to protobuf, so that one walker checks both. It writes the wire format directly, because building
 * messages first would cost several times as much. Unknown members are ignored. Pure.
 *
 * A value of the wrong type gets the wrong wire type, so that the walker drops the item that has it.
 *
 * Source: OTLP 1.x, "JSON Protobuf Encoding": IDs are hexadecimal, and 64-bit integers are texts or numbers.
 */
import { ScalarType } from "@bufbuild/protobuf";
import type { Steps } from "#base/turns.ts";
import type { GuestSignal } from "../guest-port.ts";
import { type FieldRule, type MessageRule, requestRules } from "../otlp/encode/message-rules.ts";
import { ProtobufWriter } from "../otlp/encode/protobuf-writer.ts";
import { MalformedError } from "../otlp/encode/wire-reader.ts";
import { JsonReader } from "./json-reader.ts";
import { MAXIMUM_DEPTH, TooLargeError, VALUES_PER_STEP } from "./stamp-request.ts";
import { withDigest } from "./wire-values.ts";

const HEXADECIMAL = /^([0-9a-f]{2}){0,32}$/i;
/** No ID has this length. */
const INVALID_ID = "00";
const INTEGER = /^-?\d{1,20}$/;
/** More than 4 MiB of real telemetry has. */
const MAXIMUM_VALUES = 500_000;

/** @throws MalformedError, TooLargeError */
export function* jsonToProtobuf(signal: GuestSignal, body: Buffer): Steps<Buffer> {
  const json = new JsonReader(body, signal === "metrics" ? withDigest : (text) => text);
  const writer = new ProtobufWriter();
  let values = 0;

  function* readMembers(rule: MessageRule, depth: number): Steps<void> {
    for (let isFirst = true; json.hasMember("}", isFirst); isFirst = false) {
      const field = rule.named.get(json.name());
      if (endsStep()) yield;
      if (json.take("null")) continue;
      if (field === undefined) yield* skipValue();
      else if (field.isRepeated) yield* readList(field, depth);
      else if (field.message !== undefined) yield* readMessage(field.number, field.message, depth);
      else if (!readScalar(field)) yield* skipValue();
    }
  }

  function* readList(field: FieldRule, depth: number): Steps<void> {
    if (!json.take("[")) {
      writeWrongType(writer, field);
      return yield* skipValue();
    }
    for (let isFirst = true; json.hasMember("]", isFirst); isFirst = false) {
      if (endsStep()) yield;
      if (field.message !== undefined) yield* readMessage(field.number, field.message, depth);
      else if (!readScalar(field)) yield* skipValue();
    }
  }

  function* readMessage(number: number, rule: MessageRule, depth: number): Steps<void> {
    const mark = writer.begin(number);
    if (depth < MAXIMUM_DEPTH && json.take("{")) yield* readMembers(rule, depth + 1);
    else {
      // The fault must be inside of the message. Otherwise, it would cost the other members of its list too.
      const [first] = rule.named.values();
      if (first !== undefined) writeWrongType(writer, first);
      yield* skipValue();
    }
    writer.end(mark);
  }

  /** Returns false if an object or an array comes instead. */
  function readScalar(field: FieldRule): boolean {
    const value = json.scalar();
    writeScalar(writer, field, value);
    return value !== undefined;
  }

  /** It has a stack of its own, because the value may be nested to any depth. */
  function* skipValue(): Steps<void> {
    const ends: ("}" | "]")[] = [];
    for (;;) {
      let isFirst = json.scalar() === undefined;
      if (isFirst && json.take("{")) ends.push("}");
      else if (isFirst && json.take("[")) ends.push("]");
      for (let end = ends.at(-1); end !== undefined && !json.hasMember(end, isFirst); end = ends.at(-1)) {
        ends.pop();
        isFirst = false;
      }
      if (ends.length === 0) return;
      if (ends.at(-1) === "}") json.name();
      if (endsStep()) yield;
    }
  }

  /** Counts a value. */
  function endsStep(): boolean {
    if (++values > MAXIMUM_VALUES) throw new TooLargeError("it has too many values");
    return values % VALUES_PER_STEP === 0;
  }

  if (!json.take("{")) throw new MalformedError("it is not an object in JSON");
  yield* readMembers(requestRules[signal], 0);
  json.requireEnd();
  return writer.take();
}

function writeScalar(writer: ProtobufWriter, field: FieldRule, value: unknown): void {
  const { number, scalar } = field;
  switch (scalar) {
    case ScalarType.STRING:
      return typeof value === "string" ? writer.string(number, value) : writeWrongType(writer, field);
    case ScalarType.BYTES:
      return typeof value === "string" ? writer.hex(number, hexOf(field, value)) : writeWrongType(writer, field);
    case ScalarType.BOOL:
      return typeof value === "boolean" ? writer.bool(number, value) : writeWrongType(writer, field);
    case ScalarType.DOUBLE:
      return isNumber(value) ? writer.double(number, Number(value)) : writeWrongType(writer, field);
    default:
      return writeInteger(writer, field, value);
  }
}

function writeInteger(writer: ProtobufWriter, field: FieldRule, value: unknown): void {
  const { number, scalar, descriptor } = field;
  const integer = integerOf(field, value);
  const isUnsigned = scalar === ScalarType.FIXED64 || scalar === ScalarType.UINT64;
  if (integer === undefined || integer !== (isUnsigned ? BigInt.asUintN(64, integer) : BigInt.asIntN(64, integer))) {
    // JavaScript takes 1e21 for an integer. The values of attributes and points can be doubles instead.
    const double = descriptor.oneof?.fields.find((each) => each.scalar === ScalarType.DOUBLE);
    if (double !== undefined && isNumber(value)) writer.double(double.number, Number(value));
    else writeWrongType(writer, field);
  } else if (scalar === ScalarType.FIXED32) writer.fixed32(number, Number(integer));
  else if (scalar === ScalarType.FIXED64 || scalar === ScalarType.SFIXED64) writer.fixed64(number, integer);
  else if (scalar === ScalarType.SINT32) writer.sint32(number, Number(BigInt.asIntN(32, integer)));
  else writer.int64(number, integer);
}

function writeWrongType(writer: ProtobufWriter, { number, scalar }: FieldRule): void {
  if (scalar === ScalarType.FIXED32) writer.bool(number, false);
  else writer.fixed32(number, 0);
}

function hexOf(field: FieldRule, text: string): string {
  if (!field.name.endsWith("_id")) return Buffer.from(text, "base64").toString("hex");
  return HEXADECIMAL.test(text) ? text : INVALID_ID;
}

/** Also accepts texts, such as "NaN" and "Infinity". */
function isNumber(value: unknown): boolean {
  if (typeof value !== "string") return typeof value === "number" || typeof value === "bigint";
  return value === "NaN" || (value.trim() !== "" && !Number.isNaN(Number(value)));
}

/** The specification forbids names of enums, but the Collector accepts them, so programs rely on it. */
function integerOf(field: FieldRule, value: unknown): bigint | undefined {
  if (typeof value === "bigint") return value;
  if (typeof value === "number" ? Number.isInteger(value) : typeof value === "string" && INTEGER.test(value)) {
    return BigInt(value as number | string);
  }
  const named = field.descriptor.enum?.values.find(({ name }) => name === value);
  return named && BigInt(named.number);
}
