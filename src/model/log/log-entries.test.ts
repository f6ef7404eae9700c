import assert from "node:assert/strict";
import { test } from "node:test";
import { entriesOfFrame, matcherOf } from "./log-entries.ts";
import { encodeOutput, parseFrames } from "./log-frames.ts";

test("a line belongs to the program that the guest names, whatever the line itself looks like", () => {
  const output = "\u001Cworker | ERROR no queue\n\u001Cmain | worker | table\nworker | plain\n";
  const vm = { id: "1", name: "shop", version: 0, earlier: [] };
  const entries = parseFrames(encodeOutput(1, Buffer.from(output))).flatMap((frame) => entriesOfFrame(frame, vm));
  const filter = { sinceMs: 0, untilMs: 0, search: "", version: 0, severity: "", traceId: "", origins: [] };
  const linesOf = (program: string): unknown =>
    entries.filter(matcherOf({ ...filter, program })).map(({ severity, text }) => [severity, text]);
  assert.deepEqual(linesOf("worker"), [["error", "ERROR no queue"]]);
  assert.deepEqual(linesOf("main"), [
    ["", "worker | table"],
    ["", "worker | plain"],
  ]);
});
