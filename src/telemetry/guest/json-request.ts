/**
 * Converts OTLP/JSON to protobuf, so that one walker checks both. It writes the wire format directly, because building
 * messages first would block the node several times as long. Unknown members are ignored. Pure.
 *
 * Source: OTLP 1.x, "JSON Protobuf Encoding": IDs are hexadecimal, and 64-bit integers are texts or numbers.
 */
import { ScalarType } from "@bufbuild/protobuf";
import type { GuestSignal } from "../guest-port.ts";
import { type FieldRule, type MessageRule, requestRules } from "../otlp/encode/message-rules.ts";
import { ProtobufWriter } from "../otlp/encode/protobuf-writer.ts";
import { MalformedError } from "../otlp/encode/wire-reader.ts";
import { MAXIMUM_DEPTH, TooLargeError } from "./stamp-request.ts";

const HEXADECIMAL = /^[0-9a-f]{0,64}$/i;
const INTEGER = /^-?\d{1,20}$/;
/** More than 4 MiB of real telemetry has. */
const MAXIMUM_VALUES = 400_000;
const writer = new ProtobufWriter();
let values = 0;

/** @throws MalformedError, TooLargeError */
export function jsonToProtobuf(signal: GuestSignal, body: Buffer): Buffer {
  let json: unknown;
  try {
    json = JSON.parse(body.toString());
  } catch (cause) {
    throw new MalformedError("it is not JSON", { cause });
  }
  writer.truncate(0);
  values = 0;
  writeMessage(requestRules[signal], json, 0);
  return writer.toBytes();
}

function writeMessage(rule: MessageRule, json: unknown, depth: number): void {
  if (typeof json !== "object" || json === null || Array.isArray(json))
    throw new MalformedError("an object is missing");
  if (depth > MAXIMUM_DEPTH) throw new MalformedError("its values are nested too deeply");
  for (const name in json) {
    const field = rule.named.get(name);
    const value = (json as Readonly<Record<string, unknown>>)[name];
    if (field === undefined || value === null) continue;
    if (!field.isRepeated) writeValue(field, value, depth);
    else if (Array.isArray(value)) for (const element of value) writeValue(field, element, depth);
    else throw wrongType(field);
  }
}

function writeValue(field: FieldRule, value: unknown, depth: number): void {
  if (++values > MAXIMUM_VALUES) throw new TooLargeError("it has too many values");
  const { number, message, scalar } = field;
  if (message !== undefined) {
    const mark = writer.begin(number);
    writeMessage(message, value, depth + 1);
    return writer.end(mark);
  }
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

/** Also "NaN" and "Infinity". */
function doubleOf(field: FieldRule, value: unknown): number {
  if (typeof value === "number") return value;
  const number = Number(textOf(field, value));
  if (Number.isNaN(number) && value !== "NaN") throw wrongType(field);
  return number;
}

/** The specification forbids names of enums, but the Collector accepts them, so programs rely on it. */
function integerOf(field: FieldRule, value: unknown): bigint {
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
