import assert from "node:assert/strict";
import { test } from "node:test";
import { type DescMessage, fromBinary, type Message, toBinary } from "@bufbuild/protobuf";
import { reflect } from "@bufbuild/protobuf/reflect";
import fc from "fast-check";
import { ApplyRequestSchema } from "#gen/api/blixard/v1/apply_pb.ts";
import { ImportImageRequestSchema } from "#gen/api/blixard/v1/image_pb.ts";
import { RecordSpansRequestSchema } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { CreateVmRequestSchema, ListVmsRequestSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { createRandom, randomMessage } from "#test/support/random-message.ts";
import { checkBinaryMessage, checkJsonMessage, messageLimits } from "./message-limits.ts";

const schemas = [CreateVmRequestSchema, ListVmsRequestSchema, RecordSpansRequestSchema, ImportImageRequestSchema];
const anySchema = fc.constantFrom<DescMessage>(...schemas);

/** What a decoder has made: fields that are set, items, entries, unknown fields, at every depth. */
function countDecoded(schema: DescMessage, message: Message): number {
  const fields = reflect(schema, message);
  let count = message.$unknown?.length ?? 0;
  for (const field of schema.fields) {
    if (!fields.isSet(field)) continue;
    const value: unknown = fields.get(field);
    const nested = (item: unknown): number =>
      field.message === undefined ? 0 : countDecoded(field.message, (item as { message: Message }).message);
    if (field.fieldKind === "list") for (const item of value as Iterable<unknown>) count += 1 + nested(item);
    else if (field.fieldKind === "map")
      for (const [, item] of value as Map<unknown, unknown>) count += 1 + nested(item);
    else count += 1 + nested(value);
  }
  return count;
}

test("every ordinary request passes", () => {
  fc.assert(
    fc.property(anySchema, fc.nat(), (schema, seed) => {
      const message = randomMessage(schema, createRandom(seed));
      assert.ok(checkBinaryMessage(schema, toBinary(schema, message)) >= countDecoded(schema, message));
    }),
  );
});

test("the decoder never finds more elements than were counted, in any message", () => {
  const change = fc.record({
    at: fc.nat(),
    to: fc.oneof(fc.nat({ max: 255 }), fc.constantFrom(0x0a, 0x12, 0x0b, 0x0c)),
  });
  fc.assert(
    fc.property(anySchema, fc.nat(), fc.array(change, { minLength: 1, maxLength: 4 }), (schema, seed, changes) => {
      const bytes = toBinary(schema, randomMessage(schema, createRandom(seed)));
      for (const { at, to } of changes) if (bytes.length > 0) bytes[at % bytes.length] = to;
      let [counted, decoded] = [0, 0];
      try {
        counted = checkBinaryMessage(schema, bytes);
        decoded = countDecoded(schema, fromBinary(schema, bytes));
      } catch {
        return;
      }
      assert.ok(decoded <= counted, `${decoded} elements where ${counted} were counted`);
    }),
    { numRuns: 2000 },
  );
});

const checkJson = (bytes: Buffer): void => checkJsonMessage(RecordSpansRequestSchema, bytes);
const tooLarge = { code: "REQUEST_TOO_LARGE" };
const repeat = (unit: string | readonly number[], times: number): Buffer =>
  Buffer.concat(Array<Buffer>(times).fill(typeof unit === "string" ? Buffer.from(unit) : Buffer.from(unit)));

/** A field with its length before its value. */
function delimited(number: number, value: Uint8Array): Buffer {
  const varint = (rest: number): number[] =>
    rest < 128 ? [rest] : [(rest % 128) | 128, ...varint(Math.floor(rest / 128))];
  return Buffer.concat([Buffer.from([...varint(number * 8 + 2), ...varint(value.length)]), value]);
}

test("a message with millions of tiny elements of any kind is refused", () => {
  const many = 1_000_000;
  const messages: Record<string, readonly [DescMessage, Uint8Array]> = {
    "empty messages in a list": [RecordSpansRequestSchema, repeat([0x0a, 0x00], many)],
    "packed numbers": [ListVmsRequestSchema, delimited(3, delimited(2, Buffer.alloc(many)))],
    "entries of a map": [ListVmsRequestSchema, delimited(3, repeat([0x0a, 0x00], many))],
    "unknown fields": [CreateVmRequestSchema, repeat([0x98, 0x06, 0x01], many)],
    "one field, again and again": [CreateVmRequestSchema, repeat([0x20, 0x01], many)],
    "unknown fields in a group": [
      CreateVmRequestSchema,
      Buffer.concat([Buffer.from([0xa3, 0x06]), repeat([0x08, 0x01], many)]),
    ],
    "nested groups": [CreateVmRequestSchema, repeat([0xa3, 0x06], many)],
  };
  for (const [kind, [schema, bytes]] of Object.entries(messages)) {
    assert.throws(() => checkBinaryMessage(schema, bytes), tooLarge, kind);
  }
  for (const text of ["{},", "[", '{"a":', "0,", '"",', '"a":1,', "9"]) {
    assert.throws(() => checkJson(repeat(text, many)), tooLarge, text);
  }
  assert.throws(() => checkJson(Buffer.concat([Buffer.from('"'), repeat("\\n", many)])), tooLarge);
});

test("a message may have as many elements and levels as its limits say", () => {
  const { elements, elementsWithVm, depth } = messageLimits;
  for (const [schema, limit] of [
    [ListVmsRequestSchema, elements],
    [CreateVmRequestSchema, elementsWithVm],
    [ApplyRequestSchema, elementsWithVm],
  ] as const) {
    const binary = (count: number) => () =>
      checkBinaryMessage(schema, Buffer.alloc(3 * count, Buffer.of(0x98, 0x06, 1)));
    const json = (count: number) => () => checkJsonMessage(schema, Buffer.from(`[${"0,".repeat(count - 1)}0]`));
    for (const check of [binary, json]) {
      assert.doesNotThrow(check(limit));
      assert.throws(check(limit + 1), { message: new RegExp(`more than ${limit} fields`) });
    }
  }
  checkJson(repeat("[", depth));
  assert.throws(() => checkJson(repeat("[", depth + 1)), tooLarge);
});

test("elements are also counted in values whose type is unexpected", () => {
  const hidden = repeat([0x20, 0x01], messageLimits.elements * 2);
  // `stopped` is a bool: the decoder would read the length as its value, and go on inside.
  assert.throws(() => checkBinaryMessage(CreateVmRequestSchema, delimited(4, hidden)), { code: "INVALID_ARGUMENT" });
});

test("the size of JSON is limited, and strings cannot hide the digits of a huge number", () => {
  assert.throws(() => checkJson(Buffer.from(JSON.stringify("x".repeat(messageLimits.jsonBytes)))), tooLarge);
  for (const before of ["", " ".repeat(700), 'x\\"'.repeat(333)]) {
    const digits = "9".repeat(messageLimits.jsonDigits + 1);
    assert.throws(() => checkJson(Buffer.from(`{"a":"${before}${digits}"}`)), tooLarge);
    checkJson(Buffer.from(`{"a":"${before}${digits.slice(1)}"}`));
  }
});

test("the ends of strings are found according to the rules of JSON", () => {
  fc.assert(
    fc.property(fc.array(fc.string({ unit: fc.constantFrom("\\", '"', "[", "a") })), (texts) => {
      // One bracket too many, if any string were taken for longer or shorter than it is.
      const message = Buffer.from(`${"[".repeat(messageLimits.depth - 1)}${JSON.stringify(texts)}`);
      checkJson(message);
      assert.throws(() => checkJson(Buffer.concat([message.subarray(0, -1), Buffer.from("[")])), tooLarge);
    }),
  );
});

test("the check of a message ends wherever the message ends, also after a backslash", () => {
  const whole = JSON.stringify({ 'a"\\': 'b\\"' });
  for (let length = 0; length <= whole.length; length++) checkJson(Buffer.from(whole.slice(0, length)));
});

test("a long string is accepted", () => {
  const text = "x".repeat(1_500_000);
  assert.equal(checkBinaryMessage(CreateVmRequestSchema, delimited(1, Buffer.from(text))), 1);
  checkJson(Buffer.from(JSON.stringify({ name: text, items: "[{,".repeat(100_000) })));
});
