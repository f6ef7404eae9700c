/**
 * Converts OTLP/JSON to protobuf, so that one walker checks both. It writes the wire format directly, because building
 * messages first would cost several times as much. Unknown members are ignored. Pure.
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

const HEXADECIMAL = /^[0-9a-f]{0,64}$/i;
const INTEGER = /^-?\d{1,20}$/;
/** More than 4 MiB of real telemetry has. */
const MAXIMUM_VALUES = 500_000;

/** @throws MalformedError, TooLargeError */
export function* jsonToProtobuf(signal: GuestSignal, body: Buffer): Steps<Buffer> {
  const json = new JsonReader(body);
  const writer = new ProtobufWriter();
  let values = 0;

  /** @param rule undefined: the members are skipped */
  function* readMembers(rule: MessageRule | undefined, depth: number): Steps<void> {
    for (let isFirst = true; json.hasMember("}", isFirst); isFirst = false) {
      const name = json.name();
      const field = rule?.named.get(name);
      if (endsStep()) yield;
      if (json.take("null")) continue;
      if (field?.isRepeated === false && field.message === undefined) writeScalar(writer, field, json.scalar());
      else if (field?.isRepeated !== true) yield* readValue(field, depth);
      else if (json.take("[")) yield* readElements(field, depth);
      else throw wrongType(field);
    }
  }

  function* readElements(field: FieldRule | undefined, depth: number): Steps<void> {
    for (let isFirst = true; json.hasMember("]", isFirst); isFirst = false) {
      if (endsStep()) yield;
      yield* readValue(field, depth);
    }
  }

  /** @param field undefined: the value is skipped */
  function* readValue(field: FieldRule | undefined, depth: number): Steps<void> {
    if (depth > MAXIMUM_DEPTH) throw new MalformedError("its values are nested too deeply");
    if (field === undefined) {
      if (json.take("{")) yield* readMembers(undefined, depth + 1);
      else if (json.take("[")) yield* readElements(undefined, depth + 1);
      else json.scalar();
    } else if (field.message === undefined) writeScalar(writer, field, json.scalar());
    else {
      if (!json.take("{")) throw wrongType(field);
      const mark = writer.begin(field.number);
      yield* readMembers(field.message, depth + 1);
      writer.end(mark);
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
      return writer.string(number, textOf(field, value));
    case ScalarType.BYTES:
      return writer.hex(number, hexOf(field, textOf(field, value)));
    case ScalarType.BOOL:
      if (typeof value !== "boolean") throw wrongType(field);
      return writer.bool(number, value);
    case ScalarType.DOUBLE:
      return writer.double(number, doubleOf(field, value));
    case ScalarType.FIXED32:
      return writer.fixed32(number, Number(integerOf(field, value)));
    case ScalarType.FIXED64:
    case ScalarType.SFIXED64:
      return writer.fixed64(number, integerOf(field, value));
    case ScalarType.SINT32:
      return writer.sint32(number, Number(BigInt.asIntN(32, integerOf(field, value))));
    default:
      return writer.int64(number, integerOf(field, value));
  }
}

function textOf(field: FieldRule, value: unknown): string {
  if (typeof value === "string") return value;
  throw wrongType(field);
}

function hexOf(field: FieldRule, text: string): string {
  if (!field.name.endsWith("_id")) return Buffer.from(text, "base64").toString("hex");
  if (HEXADECIMAL.test(text) && text.length % 2 === 0) return text;
  throw new MalformedError(`${field.descriptor.jsonName} is not hexadecimal`);
}

/** Also accepts "NaN" and "Infinity". */
function doubleOf(field: FieldRule, value: unknown): number {
  if (typeof value === "number" || typeof value === "bigint") return Number(value);
  const number = Number(textOf(field, value));
  if (Number.isNaN(number) && value !== "NaN") throw wrongType(field);
  return number;
}

/** The specification forbids names of enums, but the Collector accepts them, so programs rely on it. */
function integerOf(field: FieldRule, value: unknown): bigint {
  if (typeof value === "bigint") return value;
  if (typeof value === "number" ? Number.isInteger(value) : typeof value === "string" && INTEGER.test(value)) {
    return BigInt(value as number | string);
  }
  const named = field.descriptor.enum?.values.find(({ name }) => name === value);
  if (named === undefined) throw wrongType(field);
  return BigInt(named.number);
}

function wrongType({ descriptor }: FieldRule): MalformedError {
  return new MalformedError(`${descriptor.jsonName} has the wrong type`);
}
