import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createRenewalQueue } from "./renewal-queue.ts";

const never = new AbortController().signal;

function startHost(cpuCount: number) {
  const clock = createManualClock();
  const queue = createRenewalQueue(cpuCount, clock);
  const running: string[] = [];
  function add(name: string, signal = never) {
    const { promise: renewed, resolve: renew } = Promise.withResolvers<void>();
    return { renew, begun: queue.begin({ begin: async () => void running.push(name), renewed }, signal) };
  }
  return { clock, queue, running, add };
}

describe("guests from templates", () => {
  test("begin when a CPU is free, and their launch does not wait for their identity", async () => {
    const { running, add } = startHost(2);
    const [first, second, third] = [add("first"), add("second"), add("third")];
    await Promise.all([first.begun, second.begun, nextTurn()]);
    assert.deepEqual(running, ["first", "second"]);
    second.renew();
    await third.begun;
    assert.deepEqual(running, ["first", "second", "third"]);
  });

  test("wait for at most a second for one that does not answer", async () => {
    const { clock, running, add } = startHost(1);
    await add("silent").begun;
    const next = add("next");
    await clock.advance(999);
    assert.deepEqual(running, ["silent"]);
    await clock.advance(1);
    await next.begun;
  });

  test("do not wait for one that cannot begin", async () => {
    const { queue, add } = startHost(1);
    const broken = { begin: () => Promise.reject(new Error("QEMU has ended")), renewed: new Promise<void>(() => {}) };
    await assert.rejects(queue.begin(broken, never), /QEMU has ended/);
    await add("next").begun;
  });

  test("never run if their launch is cancelled while they wait", async () => {
    const { running, add } = startHost(1);
    const launch = new AbortController();
    const [first, cancelled, last] = [add("first"), add("cancelled", launch.signal), add("last")];
    launch.abort(new Error("the VM was deleted"));
    await assert.rejects(cancelled.begun, /deleted/);
    first.renew();
    await last.begun;
    assert.deepEqual(running, ["first", "last"]);
  });
});
