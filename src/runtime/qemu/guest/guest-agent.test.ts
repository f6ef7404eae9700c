import assert from "node:assert/strict";
import { once } from "node:events";
import { type Duplex, duplexPair } from "node:stream";
import { describe, it } from "node:test";
import fc from "fast-check";
import { createManualClock } from "#test/support/manual-clock.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { withWrongTypes } from "#test/support/wrong-types.ts";
import { createGuestAgent, type GuestAgent, type GuestReady, parseGuestMessage } from "./guest-agent.ts";

const ready = {
  type: "ready",
  protocol: 1,
  bootId: "1d0c5c5e-6a0c-4f0e-9e39-6c8d1f2f9b1a",
  uptimeSeconds: 1.25,
  marks: { init: 0.8, agent: 1.2 },
  traceparent: "00-11111111111111111111111111111111-2222222222222222-01",
};

function createScene(): { agent: GuestAgent; ours: Duplex; guest: Duplex; seen: GuestReady[] } {
  const [ours, guest] = duplexPair();
  const seen: GuestReady[] = [];
  const limits = { memoryBytes: 128 * 1024 * 1024, ageSeconds: () => 30 };
  const agent = createGuestAgent({ stream: ours, session: "s", limits, onReady: (message) => seen.push(message) });
  guest.on("error", () => {});
  return { agent, ours, guest, seen };
}

describe("the guest's agent", () => {
  it("reports when the guest is ready", async () => {
    const { guest, seen } = createScene();
    guest.write(` ${JSON.stringify(ready)}\n`);
    const message = await waitFor("ready", () => seen[0]);
    assert.deepEqual(message, {
      bootId: ready.bootId,
      uptimeSeconds: 1.25,
      marks: ready.marks,
      traceparent: ready.traceparent,
    });
  });

  it("sends each response to its caller", async () => {
    const { agent, guest } = createScene();
    const asked = agent.stats(30_000);
    const [line] = (await once(guest, "data")) as [Buffer];
    const { id, type } = JSON.parse(line.toString()) as { id: string; type: string };
    assert.equal(type, "stats");
    guest.write('{"type":"stats","id":"old","memoryTotalBytes":1,"memoryAvailableBytes":1}\n');
    guest.write(`{"type":"stats","id":"${id}","memoryTotalBytes":1000,"memoryAvailableBytes":2000}\n`);
    assert.deepEqual(await asked, { totalBytes: 1000, availableBytes: 1000 });
  });

  it("cannot report more memory than the VM has, or a longer uptime", async () => {
    const { agent, guest, seen } = createScene();
    guest.write(`${JSON.stringify({ ...ready, uptimeSeconds: 9e8, marks: { init: 5e8, agent: 2 } })}\n`);
    const { uptimeSeconds, marks } = await waitFor("ready", () => seen[0]);
    assert.deepEqual([uptimeSeconds, marks], [30, { init: 30, agent: 2 }]);
    const asked = agent.stats(30_000);
    const [line] = (await once(guest, "data")) as [Buffer];
    const { id } = JSON.parse(line.toString()) as { id: string };
    guest.write(`{"type":"stats","id":"${id}","memoryTotalBytes":9007199254740991,"memoryAvailableBytes":9e15}\n`);
    const memoryBytes = 128 * 1024 * 1024;
    assert.deepEqual(await asked, { totalBytes: memoryBytes, availableBytes: memoryBytes });
  });

  it("says whether a guest with a new identity was too busy to read the time at once", async () => {
    const { agent, guest } = createScene();
    const clock = createManualClock();
    const identity = { hostname: "web", machineId: "", macAddress: undefined, bootId: "", seed: "" };
    for (const answerMs of [500, 2_500]) {
      const renewed = agent.renew(identity, clock);
      const [line] = (await once(guest, "data")) as [Buffer];
      await clock.advance(answerMs);
      guest.write(`{"type":"done","id":"${(JSON.parse(line.toString()) as { id: string }).id}"}\n`);
      assert.equal(await renewed, answerMs < 1_000);
    }
  });

  it("gets the time at the beginning of a second, and again if it was busy", async () => {
    const { agent, guest } = createScene();
    const clock = createManualClock(1_800_000_000_250);
    const set = agent.setClock(clock);
    for (const [waitMs, answerMs, time] of [
      [750, 2_500, "1800000001"],
      [500, 0, "1800000004"],
    ] as const) {
      await waitFor("the agent to wait for the next second", () => clock.pending > 0);
      const received = once(guest, "data");
      await clock.advance(waitMs);
      const [line] = (await received) as [Buffer];
      const { id, type, unixSeconds } = JSON.parse(line.toString()) as Record<string, string>;
      assert.deepEqual([type, unixSeconds], ["time", time]);
      await clock.advance(answerMs);
      guest.write(`{"type":"done","id":"${id}"}\n`);
    }
    await set;
  });

  it("does not delay callers if it is silent, refuses or is gone", async () => {
    const silent = createScene();
    await assert.rejects(silent.agent.powerOff(50, 10_000), { code: "GUEST_CHANNEL_UNAVAILABLE" });
    const refusing = createScene();
    refusing.guest.once("data", (line: Buffer) => {
      const { id } = JSON.parse(line.toString()) as { id: string };
      refusing.guest.write(`{"type":"error","id":"${id}","message":"unknown request"}\n`);
    });
    await assert.rejects(refusing.agent.powerOff(30_000, 10_000), { message: /unknown request/ });
    const gone = createScene();
    const asked = assert.rejects(gone.agent.powerOff(30_000, 10_000), { code: "GUEST_CHANNEL_UNAVAILABLE" });
    gone.agent.close();
    await asked;
  });

  it("lets its programs run again if it has frozen them too late", async (t) => {
    t.mock.timers.enable({ apis: ["setTimeout"] });
    const { agent, guest } = createScene();
    const frozen = assert.rejects(agent.freeze(), { code: "GUEST_CHANNEL_UNAVAILABLE" });
    const readType = async (): Promise<string> => {
      const [line] = (await once(guest, "data")) as [Buffer];
      return (JSON.parse(line.toString()) as { type: string }).type;
    };
    assert.equal(await readType(), "freeze");
    t.mock.timers.tick(120_000);
    await frozen;
    assert.equal(await readType(), "thaw");
    agent.close();
  });

  it("cannot harm the node if it is hostile, and is read again afterwards", async () => {
    const { guest, seen } = createScene();
    guest.write(`${"x".repeat(100_000)}\n[]\nnull\n{"type":"ready"}\n{"type":"pong","id":7}\n\0\xff\n`);
    guest.write(`${JSON.stringify({ ...ready, marks: { "../../etc": 1 } })}\n`);
    guest.write(`${JSON.stringify(ready)}\n`);
    await waitFor("ready", () => seen[0]);
    assert.equal(seen.length, 1);
  });

  it("is slowed down if it never stops sending", async () => {
    const { agent, ours, guest, seen } = createScene();
    for (let index = 0; index < 100; index++) guest.write("{\n".repeat(100));
    guest.write(`${JSON.stringify(ready)}\n`);
    await waitFor("a pause in reading", () => ours.isPaused());
    assert.equal(seen.length, 0);
    agent.close();
  });
});

describe("parseGuestMessage", () => {
  it("rejects unknown messages, and never throws", () => {
    const line = fc.oneof(
      fc.string(),
      fc.json(),
      fc
        .record({
          type: fc.constantFrom("ready", "stats", "pong", "bye", "error"),
          protocol: fc.constantFrom(1, 2),
          id: fc.anything(),
          bootId: fc.anything(),
          uptimeSeconds: fc.anything(),
          marks: fc.dictionary(fc.string(), fc.anything()),
          memoryTotalBytes: fc.double(),
          memoryAvailableBytes: fc.anything(),
        })
        .map((value) => JSON.stringify(value)),
    );
    fc.assert(
      fc.property(line, (text) => {
        const message = parseGuestMessage(text);
        if (message?.type === "ready") {
          assert.ok(Number.isFinite(message.ready.uptimeSeconds));
          for (const seconds of Object.values(message.ready.marks)) assert.ok(seconds >= 0);
        }
        if (message?.type === "stats") assert.ok(message.memory.availableBytes <= message.memory.totalBytes);
      }),
    );
  });

  it("never throws, whichever value of a message has another type", () => {
    const stats = { type: "stats", id: "1", memoryTotalBytes: 2, memoryAvailableBytes: 1 };
    for (const message of [ready, stats, { type: "error", id: "1", message: "no" }]) {
      assert.equal(parseGuestMessage(JSON.stringify(message))?.type, message.type);
      for (const variant of withWrongTypes(message)) parseGuestMessage(JSON.stringify(variant));
    }
  });

  it("ignores a malformed trace context", () => {
    for (const traceparent of ["00-zz", null]) {
      const message = parseGuestMessage(JSON.stringify({ ...ready, traceparent, baggage: null }));
      assert.ok(message?.type === "ready" && message.ready.traceparent === undefined);
    }
  });
});
