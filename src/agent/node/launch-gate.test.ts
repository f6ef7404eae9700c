import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { createLaunchGate } from "./launch-gate.ts";
import { createSlots } from "#base/slots.ts";

/** Runs until it is called off or told to end. */
function aLaunch() {
  const attempts: { readonly signal: AbortSignal; readonly end: () => void }[] = [];
  const launch = (signal: AbortSignal): Promise<string> =>
    new Promise((resolve, reject) => {
      attempts.push({ signal, end: () => resolve("runs") });
      signal.addEventListener("abort", () => reject(signal.reason as Error), { once: true });
    });
  return { attempts, launch };
}

test("a launch that was in progress when the node lost its lease is repeated when the assignments are known", async () => {
  const gate = createLaunchGate(createSlots(1), createSlots(1));
  const { attempts, launch } = aLaunch();
  const started = gate.run(new AbortController().signal, launch);
  await nextTurn();
  await gate.close();
  assert.equal(attempts[0]?.signal.aborted, true);
  await nextTurn();
  assert.equal(attempts.length, 1, "nothing begins while it is closed");
  gate.open();
  await nextTurn();
  attempts[1]?.end();
  assert.equal(await started, "runs");
});

test("a VM that was taken from the node while it waited is never started", async () => {
  const gate = createLaunchGate(createSlots(1), createSlots(1));
  const { attempts, launch } = aLaunch();
  await gate.close();
  const withdrawn = new AbortController();
  const started = gate.run(withdrawn.signal, launch);
  withdrawn.abort(new Error("withdrawn"));
  await assert.rejects(started, /withdrawn/);
  gate.open();
  await nextTurn();
  assert.equal(attempts.length, 0);
});

test("a launch that fails by itself is not repeated", async () => {
  const gate = createLaunchGate(createSlots(1), createSlots(1));
  await assert.rejects(
    gate.run(new AbortController().signal, () => Promise.reject(new Error("no disk"))),
    /no disk/,
  );
});
