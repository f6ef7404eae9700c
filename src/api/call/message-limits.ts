/**
 * Checks how expensive a message is to decode. Even a message within the size limit can contain millions of elements
 * and would block the node for seconds. Scanning the bytes is much faster, and stops at the first element above the
 * limit.
 *
 * The scan must see the same elements as the decoder. So messages whose lengths or wire types do not match their
 * definition are refused.
 */
import { type DescField, type DescMessage, ScalarType } from "@bufbuild/protobuf";
import { VmSpecSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";

export const messageLimits = {
  /** Maximum number of fields, list items and map entries, including unknown ones. */
  elements: 10_000,
  /**
   * A message that can have the settings of a VM must hold the largest ones that admission accepts. Those list some
   * thousand mounted files, and in the declaration of a group, each takes up to 26 elements.
   */
  elementsWithVm: 150_000,
  depth: 32,
  /** Maximum size of a JSON message. JSON takes much longer to decode than the binary format. */
  jsonBytes: 2 * 2 ** 20,
  /** Maximum number of escapes in the strings of a JSON message. Some encoders escape all that is not ASCII. */
  jsonEscapes: 350_000,
  /**
   * Maximum number of consecutive digits in a JSON message, because parsing a number takes more than linear time. Numbers
   * can be strings too, so this leaves room for the longest text that a setting or a command may have.
   */
  jsonDigits: 128 * 1024,
} as const;

type WireType = 0 | 1 | 2 | 5;

interface FieldShape {
  readonly wireType: WireType;
  /** The field is a list that can be packed. */
  readonly packable: boolean;
  /** Only a field that contains a message has fields of its own. */
  readonly fields: (() => FieldShapes) | undefined;
}
type FieldShapes = ReadonlyMap<number, FieldShape>;

const limitsByMessage = new WeakMap<DescMessage, number>();

function maximumElementsOf(schema: DescMessage): number {
  return limitsByMessage.getOrInsertComputed(schema, () => {
    const reachable = new Set([schema]);
    // The loop also visits the messages that it adds.
    for (const { fields } of reachable) for (const { message } of fields) if (message) reachable.add(message);
    return reachable.has(VmSpecSchema) ? messageLimits.elementsWithVm : messageLimits.elements;
  });
}

/** Returns the number of elements. @throws BlixardError REQUEST_TOO_LARGE, INVALID_ARGUMENT */
export function checkBinaryMessage(schema: DescMessage, bytes: Uint8Array): number {
  const maximumElements = maximumElementsOf(schema);
  let position = 0;
  let elements = 0;

  function count(more = 1): void {
    elements += more;
    if (elements > maximumElements) throw tooManyElements(maximumElements);
  }

  function readVarint(): number {
    let value = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = bytes[position++];
      if (byte === undefined) break;
      // This uses 32 bits, like the decoder. Larger values exceed any message.
      if (shift < 35) value += (byte & 0x7f) * 2 ** shift;
      if (byte < 0x80) return value;
    }
    throw malformed();
  }

  function readEnd(limit: number): number {
    const end = readVarint() + position;
    if (end > limit) throw malformed();
    return end;
  }

  /** @param group number of the unknown group that contains these fields */
  function readFields(shapes: FieldShapes | undefined, end: number, depth: number, group?: number): void {
    if (depth > messageLimits.depth) throw tooDeep();
    while (position < end) {
      const tag = readVarint();
      const number = Math.floor(tag / 8);
      const wireType = tag % 8;
      if (wireType === 4 && number === group) return;
      count();
      const shape = shapes?.get(number);
      const isPacked = shape?.packable === true && wireType === 2;
      if (shape !== undefined && shape.wireType !== wireType && !isPacked) throw malformed();
      if (wireType === 0) readVarint();
      else if (wireType === 1) position += 8;
      else if (wireType === 5) position += 4;
      else if (wireType === 3) readFields(undefined, end, depth + 1, number);
      else if (wireType !== 2) throw malformed();
      else readDelimited(shape, isPacked, readEnd(end), depth);
    }
    if (position > end || group !== undefined) throw malformed();
  }

  function readPackedVarints(end: number): void {
    while (position < end) {
      readVarint();
      count();
    }
  }

  function readDelimited(shape: FieldShape | undefined, isPacked: boolean, end: number, depth: number): void {
    if (shape?.fields !== undefined) readFields(shape.fields(), end, depth + 1);
    else if (isPacked && shape?.wireType === 0) readPackedVarints(end);
    else if (isPacked) count((end - position) / (shape?.wireType === 1 ? 8 : 4));
    if (position > end) throw malformed();
    position = end;
  }

  readFields(shapesOf(schema), bytes.length, 1);
  return elements;
}

const shapesByMessage = new WeakMap<DescMessage, FieldShapes>();

function shapesOf(schema: DescMessage): FieldShapes {
  const describe = () => new Map(schema.fields.map((field) => [field.number, shapeOf(field)]));
  return shapesByMessage.getOrInsertComputed(schema, describe);
}

function shapeOf(field: DescField): FieldShape {
  if (field.fieldKind === "map") {
    const entry = new Map([
      [1, valueShape(field.mapKey)],
      [2, valueShape(field.scalar, field.message)],
    ]);
    return { wireType: 2, packable: false, fields: () => entry };
  }
  const value = valueShape(field.scalar, field.message);
  return { ...value, packable: field.fieldKind === "list" && value.wireType !== 2 };
}

/** Without either, it is an enum. */
function valueShape(scalar: ScalarType | undefined, message?: DescMessage): FieldShape {
  const wireType = message === undefined ? (wireTypes.get(scalar) ?? 0) : 2;
  return { wireType, packable: false, fields: message === undefined ? undefined : () => shapesOf(message) };
}

const wireTypes: ReadonlyMap<ScalarType | undefined, WireType> = new Map([
  [ScalarType.STRING, 2],
  [ScalarType.BYTES, 2],
  [ScalarType.DOUBLE, 1],
  [ScalarType.FIXED64, 1],
  [ScalarType.SFIXED64, 1],
  [ScalarType.FLOAT, 5],
  [ScalarType.FIXED32, 5],
  [ScalarType.SFIXED32, 5],
]);

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COMMA = 0x2c;
const OPENING: ReadonlySet<number> = new Set([0x5b, 0x7b]);
const CLOSING: ReadonlySet<number> = new Set([0x5d, 0x7d]);

/** @throws BlixardError REQUEST_TOO_LARGE */
export function checkJsonMessage(schema: DescMessage, bytes: Buffer): void {
  if (bytes.length > messageLimits.jsonBytes) {
    throw tooLarge(`as JSON it may have at most ${messageLimits.jsonBytes} bytes`);
  }
  const strings = createStringReader(bytes);
  const maximumElements = maximumElementsOf(schema);
  let elements = 0;
  let depth = 0;
  let digits = 0;
  for (let position = 0; position < bytes.length; position++) {
    const byte = bytes[position] ?? 0;
    digits = isDigit(byte) ? digits + 1 : 0;
    if (digits > messageLimits.jsonDigits) throw tooManyDigits();
    if (byte === QUOTE) position = strings.endOf(position + 1);
    else if (CLOSING.has(byte)) depth--;
    else if (OPENING.has(byte) && ++depth > messageLimits.depth) throw tooDeep();
    if ((byte === COMMA || OPENING.has(byte)) && ++elements > maximumElements) throw tooManyElements(maximumElements);
  }
}

/** Finds the end of a string by searching for a byte, which is much faster than checking each one. */
function createStringReader(bytes: Buffer): { endOf(start: number): number } {
  let escapes = 0;
  let nextBackslash = -1;

  function backslashFrom(position: number): number {
    if (nextBackslash < position) {
      const found = bytes.indexOf(BACKSLASH, position);
      nextBackslash = found === -1 ? bytes.length : found;
    }
    return nextBackslash;
  }

  /** A long run of digits covers at least one of the checked positions. */
  function checkDigits(start: number, end: number): void {
    const stride = messageLimits.jsonDigits / 2;
    for (let position = start + stride; position < end; position += stride) {
      if (!isDigit(bytes[position])) continue;
      let first = position;
      let last = position;
      while (first > start && isDigit(bytes[first - 1])) first--;
      while (last < end && isDigit(bytes[last])) last++;
      if (last - first > messageLimits.jsonDigits) throw tooManyDigits();
    }
  }

  return {
    endOf(start) {
      let from = start;
      for (;;) {
        const quote = bytes.indexOf(QUOTE, from);
        const end = quote === -1 ? bytes.length : quote;
        let backslash = backslashFrom(from);
        while (backslash < end) {
          if (++escapes > messageLimits.jsonEscapes) {
            throw tooLarge(`its texts have more than ${messageLimits.jsonEscapes} escapes`);
          }
          from = backslash + 2;
          backslash = backslashFrom(from);
        }
        // This quote is escaped. An unfinished message may end with a backslash.
        if (from > end && quote !== -1) continue;
        checkDigits(start, end);
        return end;
      }
    },
  };
}

function isDigit(byte: number | undefined): boolean {
  return byte !== undefined && byte >= 0x30 && byte <= 0x39;
}

function tooManyDigits(): BlixardError {
  return tooLarge(`a number has more than ${messageLimits.jsonDigits} digits`);
}

function tooManyElements(maximum: number): BlixardError {
  return tooLarge(`it has more than ${maximum} fields and items`);
}

function tooDeep(): BlixardError {
  return tooLarge(`it is nested more than ${messageLimits.depth} levels deep`);
}

function tooLarge(why: string): BlixardError {
  return new BlixardError("REQUEST_TOO_LARGE", `the message is too large: ${why}`, {
    hint: "Send smaller messages.",
  });
}

function malformed(): BlixardError {
  return new BlixardError("INVALID_ARGUMENT", "the message does not match its definition", {
    hint: "Compare the request with the definition of the service in proto/blixard/v1.",
  });
}
