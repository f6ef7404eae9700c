import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { approximateSize, formatCount, formatDuration, formatSize, parseDuration, parseSize } from "./quantity.ts";

test("a duration needs a unit", () => {
  assert.equal(parseDuration("1m30s"), 90_000);
  assert.equal(parseDuration("1.5s"), 1_500);
  assert.equal(parseDuration("0"), 0);
  const spelledOut = ["5min", "5 minutes", "30sec", "1h 30m", "2hrs", "1 day", "5 ms"];
  assert.deepEqual(spelledOut.map(parseDuration), [300_000, 300_000, 30_000, 5_400_000, 7_200_000, 86_400_000, 5]);
  const others = {
    " 30S ": 30_000,
    "5MIN": 300_000,
    "2 Weeks": 1_209_600_000,
    ".5h": 1_800_000,
    "1h, 1m": 3_660_000,
    "500 milliseconds": 500,
    "5\u00A0msec": 5,
  };
  assert.deepEqual(Object.keys(others).map(parseDuration), Object.values(others));
  for (const wrong of ["", "5", "s", "-1s", "1M", "1y", "1,5h", "1mon", "9".repeat(60) + "d"])
    assert.equal(parseDuration(wrong), undefined, wrong);
});

test("a size may have binary or decimal units, and other texts are refused", () => {
  assert.equal(parseSize("256MiB"), 256 * 1024 ** 2);
  assert.equal(parseSize("1GB"), 1_000_000_000);
  assert.equal(parseSize("512M"), 512 * 1024 ** 2);
  assert.equal(parseSize("0.5 KiB"), 512);
  const others = { ".5K": 512, "2\u00A0kByte": 2_000, "2 kilobytes": 2_000, "2 kibibytes": 2_048, "7 bytes": 7 };
  assert.deepEqual(
    Object.keys(others).map((text) => parseSize(text)),
    Object.values(others),
  );
  for (const wrong of ["", "MiB", ".", "1,5G", "1,024MB", "-1", "1.5", "1PiBB", "ten", "9".repeat(60)])
    assert.equal(parseSize(wrong), undefined, wrong);
});

test("memory in MB and GB is binary, and other sizes are rounded up to their next step", () => {
  const multipleOf = 1024 ** 2;
  const mebibytes = (text: string, isMemory: boolean) => (parseSize(text, { multipleOf, isMemory }) ?? 0) / multipleOf;
  const expected = {
    "512MB": [512, 489],
    "1GB": [1024, 954],
    "1.5gb": [1536, 1431],
    "512Mi": [512, 512],
    "2Gi": [2048, 2048],
    "0.1G": [103, 103],
    "100000000": [96, 96],
    // This is a whole number of MiB.
    "16384MB": [15_625, 15_625],
  };
  for (const [text, both] of Object.entries(expected))
    assert.deepEqual([mebibytes(text, true), mebibytes(text, false)], both, text);
  assert.equal(parseSize("1.1GB"), 1_100_000_000);
  assert.equal(parseSize("10", { multipleOf }), 10);
});

test("every printed value is parsed into the same value", () => {
  fc.assert(
    fc.property(fc.nat({ max: 2 ** 40 }), (durationMs) =>
      assert.equal(parseDuration(formatDuration(durationMs)), durationMs),
    ),
  );
  fc.assert(fc.property(fc.maxSafeNat(), (bytes) => assert.equal(parseSize(formatSize(bytes)), bytes)));
});

test("a formatted size has at most nine characters and is nearly exact", () => {
  assert.equal(approximateSize(0), "0 B");
  assert.equal(approximateSize(1536 * 1024 ** 2), "1.5 GiB");
  fc.assert(
    fc.property(fc.nat({ max: 2 ** 49 }), (bytes) => {
      const shown = approximateSize(bytes);
      assert.ok(shown.length <= 9, shown);
      const [amount = "0", unit = ""] = shown.split(" ");
      const near = Number(amount) * (parseSize(`1${unit}`) ?? 0);
      assert.ok(Math.abs(near - bytes) <= bytes * 0.01, shown);
    }),
  );
});

test("a count is written as in English", () => {
  fc.assert(fc.property(fc.maxSafeInteger(), (count) => assert.equal(formatCount(count), count.toLocaleString("en"))));
});
