import assert from "node:assert/strict";
import { test } from "node:test";
import { runStep, type StepOptions } from "./steps.ts";

const HOUR_MS = 3_600_000;
const hang = (): Promise<never> => new Promise(() => {});
const quiet: StepOptions = {
  write: () => undefined,
  explain: async () => "",
  signal: new AbortController().signal,
  slowMs: HOUR_MS,
  limitMs: HOUR_MS,
};

test("a slow step says what it waits for, and goes on", async () => {
  const explained = Promise.withResolvers<string>();
  let output = "";
  const write = (text: string): void => {
    output += text;
    if (text.includes("still waiting")) explained.resolve("done");
  };
  const options = { ...quiet, write, slowMs: 1, explain: async () => "db is starting\n" };
  assert.equal(await runStep("booting", () => explained.promise, options), "done");
  assert.match(output, /^· booting …\n {4}db is starting\n {2}still waiting after \d+ s … [\d.]+ s\n$/);
});

test("a step ends at its limit, also if its explanation hangs too", async () => {
  const options = { ...quiet, explain: hang, slowMs: 1, limitMs: 20 };
  await assert.rejects(runStep("booting", hang, options), /has not ended within 0.02 s: booting/);
});

test("a step that hangs ends with the reason for which the demo ends", async () => {
  const signal = AbortSignal.abort(new Error("node-2 has ended"));
  await assert.rejects(runStep("booting", hang, { ...quiet, signal }), /node-2 has ended/);
});
