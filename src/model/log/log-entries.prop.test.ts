import assert from "node:assert/strict";
import { describe, test } from "node:test";
import fc from "fast-check";
import { encodeRecord, entriesOfFrame, matcherOf } from "./log-entries.ts";
import { encodeOutput, encodeRecords, MAXIMUM_FRAME_BYTES, outputOf, parseFrames } from "./log-frames.ts";
import type { LogFilter } from "./log-query.ts";

const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";
const RECORD = { timeMs: 5, severity: "", text: "", traceId: "", spanId: "", attributes: {} };
const entriesOf = (log: Buffer) =>
  parseFrames(log).flatMap((frame) => entriesOfFrame(frame, { id: "id", name: "web", version: 0, earlier: [] }));
const linesOf = (...lines: string[]) => entriesOf(encodeOutput(7, Buffer.from(lines.join("\r\n"))));
const matcher = (filter: Partial<LogFilter>) =>
  matcherOf({ sinceMs: 0, untilMs: 0, search: "", version: 0, severity: "", traceId: "", origins: [], ...filter });

describe("frames", () => {
  test("return every byte of any output, and have a limited size", () => {
    const aRun = fc.tuple(fc.constantFrom(0, 0x0a, 0x1d, 0x1e, 0x1f, 0x5e, 0xff), fc.oneof(fc.nat(3), fc.nat(40_000)));
    fc.assert(
      fc.property(fc.array(aRun), (runs) => {
        const output = Buffer.concat(runs.map(([byte, length]) => Buffer.alloc(length, byte)));
        const frames = parseFrames(encodeOutput(7, output));
        assert.ok(outputOf(frames).equals(output));
        assert.ok(frames.every(({ offset, endOffset }) => endOffset - offset <= MAXIMUM_FRAME_BYTES));
      }),
    );
  });

  test("cannot be forged by a guest", () => {
    const entries = entriesOf(encodeOutput(7, encodeRecords(1, [encodeRecord(RECORD)])));
    assert.deepEqual(
      entries.map(({ origin, timeMs }) => [origin, timeMs]),
      [["output", 7]],
    );
  });

  test("that were cut do not damage those beside them", () => {
    const frame = encodeOutput(7, Buffer.from("line\n"));
    for (let at = 1; at < frame.length; at++) {
      const log = Buffer.concat([frame.subarray(at), frame, frame.subarray(0, at), frame]);
      assert.equal(outputOf(parseFrames(log)).toString(), "line\nline\n");
    }
  });
});

describe("entries", () => {
  test("have no control sequences", () => {
    const text = "\u001B[31mred\u001B]0;title\u0007\u009B\u202E";
    assert.equal(linesOf(text)[0]?.text, "red");
    const [entry] = entriesOf(encodeRecords(7, [encodeRecord({ ...RECORD, text, attributes: { [text]: text } })]));
    assert.partialDeepStrictEqual(entry, { text: "red", attributes: { red: "red" } });
  });

  test("of large records keep the beginning of each text", () => {
    const attributes = { stack: "ä".repeat(20_000), order: "7" };
    const [entry] = entriesOf(encodeRecords(7, [encodeRecord({ ...RECORD, text: "failed", attributes })]));
    assert.partialDeepStrictEqual(entry, { text: "failed", attributes: { order: "7", stack: `${"ä".repeat(4096)}…` } });
  });

  test("of the kernel and the boot are hidden, unless they say why a program has ended", () => {
    const shown = ["listening", "[    9.100000] app[312]: ready", "[   12.000000] Out of memory: Killed process 312"];
    const all = linesOf("[    0.000000] Linux version 6.12", "[\u001B[0;32m  OK  \u001B[0m] Started cron", ...shown);
    assert.deepEqual(
      all.filter(matcher({})).map(({ text }) => text),
      shown,
    );
    assert.equal(all.filter(matcher({ origins: ["kernel"] })).length, 3);
  });

  test("of output have the severity that they declare", () => {
    const lines = linesOf("\u001B[31mERROR\u001B[0m no such role", "10:00:00\twarn\tslow", "finished without an error");
    assert.deepEqual(
      lines.map(({ severity }) => severity),
      ["error", "warn", ""],
    );
  });

  test("are found by text, attribute, severity and trace", () => {
    const record = { ...RECORD, text: "Paid (a.*)", severity: "warn", traceId: TRACE, attributes: { order: "7" } };
    const all = [...entriesOf(encodeRecords(7, [encodeRecord(record)])), ...linesOf(`trace_id=${TRACE}`, "plain")];
    const found = (filter: Partial<LogFilter>) => all.filter(matcher(filter)).map((entry) => all.indexOf(entry));
    for (const search of ["PAID", "a.*", "order=7"]) assert.deepEqual(found({ search }), [0]);
    assert.deepEqual(found({ severity: "warn" }), [0]);
    assert.deepEqual(found({ traceId: TRACE }), [0, 1]);
    assert.deepEqual(found({ sinceMs: 6 }), [1, 2]);
    assert.deepEqual(found({ untilMs: 6 }), [0]);
    assert.equal(all[1]?.traceId, TRACE);
  });
});
