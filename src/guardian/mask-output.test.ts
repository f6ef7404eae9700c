import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { PassThrough, Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import fc from "fast-check";
import { SecretMask } from "#model/secret/secret-mask.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { maskChannelTail, maskConsole } from "./mask-output.ts";

const clock = createSystemClock();
const long = randomBytes(250).toString("hex");
const values = ["password", "wordless", " first line\nsecond line\n", "short", long];
const mask = new SecretMask(Object.fromEntries(values.map((value, index) => [`V${index}`, Buffer.from(value)])));

test("secrets are hidden wherever the blocks end, and all other output stays", async () => {
  const printed = `pass password! passwordless short\r\nfirst line\r\nsecond line\r\n<${long}> passwo`;
  const shown = `pass ********! ************ short\r\n**********\r\n***********\r\n<${"*".repeat(500)}> ******`;
  for (const size of [1, 2, 3, 5, 7, 199, 200, 201, 1000]) {
    const blocks = printed.match(new RegExp(`[^]{1,${size}}`, "g"))?.map((part) => Buffer.from(part)) ?? [];
    assert.equal(await text(maskConsole(Readable.from(blocks), mask, clock)), shown, `in blocks of ${size}`);
  }
});

test("the echo of a key appears without further output, and the rest of a secret is still hidden", async () => {
  const guest = new PassThrough();
  const output = maskConsole(guest, mask, clock);
  guest.write("p");
  assert.equal(String((await output.next()).value), "p");
  guest.end("assword\n");
  assert.equal(await text(output), "*******\n");
});

test("a long file does not keep a password from being hidden", () => {
  const file = Buffer.from(Array.from({ length: 1000 }, (_, index) => `line number ${index}`).join("\n"));
  assert.equal(new SecretMask({ "/file": file, KEY: Buffer.from("password") }).applyToText("password"), "********");
});

test("of a channel, only the last JSON lines are kept", () => {
  const tail = 'assword\n{"key":"password"}\n{"type":"exit"}\n';
  assert.equal(maskChannelTail(tail, mask), '{"key":"********"}\n{"type":"exit"}\n');
});

test("a value is also hidden in a line of JSON", () => {
  const password = String.raw`a"b\c-grün`;
  const masked = new SecretMask({ KEY: Buffer.from(password) }).applyToText(JSON.stringify({ password }));
  assert.equal(masked, '{"password":"*************"}');
});

test("exactly the bytes of values are hidden, however they overlap", () => {
  const textOf = (minLength: number, maxLength: number) =>
    fc.string({ unit: fc.constantFrom("a", "b"), minLength, maxLength, size: "max" });
  fc.assert(
    fc.property(fc.array(textOf(6, 9)), textOf(0, 200), (lines, printed) => {
      const shown = Buffer.from(printed);
      for (const at of shown.keys())
        for (const line of lines) if (printed.startsWith(line, at)) shown.fill("*", at, at + line.length);
      assert.equal(new SecretMask({ KEY: Buffer.from(lines.join("\n")) }).applyToText(printed), String(shown));
    }),
  );
});

test("output that resembles many values takes no more of the guardian's time than with a few", () => {
  const output = Buffer.alloc(2 ** 20, "a");
  function microsecondsWith(length: number): number {
    const lines = Array.from({ length }, (_, index) => `aaaaa${index}`);
    const similar = new SecretMask({ "/file": Buffer.from(lines.join("\n")) });
    const before = process.threadCpuUsage();
    similar.apply(output);
    const { user, system } = process.threadCpuUsage(before);
    return user + system;
  }
  assert.ok(20 * microsecondsWith(2) > microsecondsWith(256));
});

test("values are hidden across the steps of a large request", () => {
  const steps = mask.applyInSteps(Buffer.from(`${long} `.repeat(1000)));
  let step = steps.next();
  while (step.done !== true) step = steps.next();
  assert.equal(String(step.value), `${"*".repeat(500)} `.repeat(1000));
});

test("a secret that a running guest gets is hidden from then on, and the earlier ones stay so", async () => {
  const growing = new SecretMask();
  const guest = new PassThrough();
  const output = maskConsole(guest, growing, clock);
  guest.write("first-key\n");
  assert.equal(String((await output.next()).value), "first-key\n");
  for (const value of ["first-key", "second-key"]) growing.add({ KEY: Buffer.from(value) });
  guest.end("first-key second-key\n");
  assert.equal(await text(output), "********* **********\n");
});
