import assert from "node:assert/strict";
import { test } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMachineEnd } from "./machine-end.ts";

/** @param confirms the guest has an agent, which answers */
function createGuest(confirms: boolean) {
  const clock = createManualClock();
  const askedAtMs: number[] = [];
  const end = createMachineEnd({
    instanceId: "one",
    clock,
    client: async () => {
      throw new Error("the guest is not killed in this test");
    },
    async askToPowerOff() {
      askedAtMs.push(clock.monotonicMs());
      return confirms;
    },
    warn: assert.fail,
  });
  return { clock, end, askedAtMs };
}

test("a guest that ignores its power button while it boots shuts down when it is ready", async () => {
  const { clock, end, askedAtMs } = createGuest(false);
  const stopped = end.shutdown({ timeoutMs: 120_000, force: false });
  await clock.advance(25_000);
  assert.deepEqual(askedAtMs, [0, 10_000, 20_000]);
  end.onExit({ cause: "shutdown", detail: "", exitCode: 0, signal: undefined, timeMs: 0 });
  assert.equal((await stopped).forced, false);
});

test("a guest that has confirmed the request is not asked again", async () => {
  const { clock, end, askedAtMs } = createGuest(true);
  const stopped = end.shutdown({ timeoutMs: 120_000, force: false });
  await clock.advance(60_000);
  end.onExit({ cause: "shutdown", detail: "", exitCode: 0, signal: undefined, timeMs: 0 });
  await stopped;
  assert.deepEqual(askedAtMs, [0]);
});
