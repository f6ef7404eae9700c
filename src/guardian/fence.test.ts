import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type GuestLease, isFrozen } from "#model/cluster/guest-lease.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createFence } from "./fence.ts";

function createScene(leases: Readonly<Record<string, GuestLease>> = { job: "node", web: "none" }) {
  const clock = createManualClock();
  const startMs = clock.monotonicMs();
  let sleptMs = 0;
  const readUptimeMs = (): number => clock.monotonicMs() - startMs + sleptMs;
  const fence = createFence({ clock, readUptimeMs, pollMs: 200 });
  const frozen = new Set<string>();
  for (const [id, lease] of Object.entries(leases))
    fence.add(id, lease, (freeze) => void (isFrozen(freeze) ? frozen.add(id) : frozen.delete(id)));
  return {
    fence,
    frozen: () => [...frozen],
    now: readUptimeMs,
    pass: (ms: number) => clock.advance(ms),
    /** Only the uptime goes on, as when the host sleeps. */
    sleep: (ms: number) => void (sleptMs += ms),
  };
}

describe("the lease of a node", () => {
  it("freezes the guests that depend on it at its deadline, and not before", async () => {
    const { fence, frozen, pass } = createScene();
    fence.setNodeLease({ deadlineMs: 12_000, witnesses: [] });
    await pass(11_999);
    assert.deepEqual([frozen(), fence.hasEnded()], [[], false]);
    await pass(1);
    assert.deepEqual([frozen(), fence.hasEnded()], [["job"], true]);
  });

  it("can be shortened, and removed", async () => {
    const { fence, frozen, pass } = createScene();
    fence.setNodeLease({ deadlineMs: 1000, witnesses: [] });
    fence.setNodeLease({ deadlineMs: undefined, witnesses: [] });
    await pass(5000);
    fence.setNodeLease({ deadlineMs: 60_000, witnesses: [] });
    assert.deepEqual(frozen(), []);
    fence.setNodeLease({ deadlineMs: 6000, witnesses: [] });
    await pass(1000);
    assert.deepEqual(frozen(), ["job"]);
  });

  it("ends while the host sleeps, and a renewal that comes before the timer does not hide that", async () => {
    const asleep = createScene();
    asleep.fence.setNodeLease({ deadlineMs: 12_000, witnesses: [] });
    asleep.sleep(3_600_000);
    await asleep.pass(200);
    assert.deepEqual(asleep.frozen(), ["job"]);

    const renewed = createScene();
    renewed.fence.setNodeLease({ deadlineMs: 12_000, witnesses: [] });
    renewed.sleep(20_000);
    renewed.fence.setNodeLease({ deadlineMs: 32_000, witnesses: [] });
    assert.deepEqual(renewed.frozen(), ["job"]);
  });

  it("lasts without heartbeats while all witnesses answer, counted from the questions", async () => {
    const { fence, frozen, pass, now } = createScene();
    fence.setNodeLease({ deadlineMs: 12_000, witnesses: ["a", "b"] });
    while (now() < 60_000) {
      await pass(5000);
      for (const witness of ["a", "b"]) fence.confirm(witness, now() - 1000);
    }
    await pass(10_999);
    fence.confirm("a", now());
    fence.confirm("stranger", now());
    assert.deepEqual(frozen(), []);
    await pass(1);
    assert.deepEqual(frozen(), ["job"]);
  });

  it("is not renewed by witnesses after it has ended, because the guests may have moved", async () => {
    const { fence, frozen, pass, now } = createScene();
    fence.setNodeLease({ deadlineMs: 1000, witnesses: ["a"] });
    await pass(2000);
    fence.confirm("a", now());
    fence.thaw("job", now() + 1);
    assert.deepEqual([frozen(), fence.hasEnded()], [["job"], true]);
  });

  it("thaws a guest only on the word of a store that was asked after the last gap", async () => {
    const { fence, frozen, pass, now } = createScene();
    fence.setNodeLease({ deadlineMs: 1000, witnesses: [] });
    const beforeGapMs = now();
    await pass(2000);
    fence.setNodeLease({ deadlineMs: 14_000, witnesses: [] });
    await pass(10);
    fence.thaw("job", beforeGapMs);
    assert.deepEqual([frozen(), fence.hasEnded()], [["job"], false]);
    fence.thaw("job", now());
    assert.deepEqual(frozen(), []);
    await pass(12_000);
    assert.deepEqual(frozen(), ["job"], "the next end freezes it again");
  });
});

describe("a guest with a deadline of its own", () => {
  it("is frozen if the fence cannot tell when that is, and the other guests keep their leases", async () => {
    const { fence, frozen, pass } = createScene({ db: { deadlineMs: 5000 }, queue: { deadlineMs: 5000 }, web: "none" });
    assert.throws(() => fence.setLease("db", { deadlineMs: Number.NaN }), /an assertion has failed/);
    await pass(4999);
    assert.deepEqual(frozen(), ["db"]);
    await pass(1);
    assert.deepEqual(frozen(), ["db", "queue"]);
  });

  it("ignores the lease of the node, and thaws with a later deadline or with none", async () => {
    const { fence, frozen, pass, now } = createScene({ db: { deadlineMs: 5000 } });
    fence.setNodeLease({ deadlineMs: 1000, witnesses: [] });
    await pass(4999);
    assert.deepEqual(frozen(), []);
    await pass(1);
    fence.setNodeLease({ deadlineMs: 60_000, witnesses: [] });
    fence.thaw("db", now() + 1);
    fence.setLease("db", { deadlineMs: now() });
    assert.deepEqual(frozen(), ["db"]);
    fence.setLease("db", { deadlineMs: now() + 2000 });
    assert.deepEqual(frozen(), []);
    await pass(2000);
    assert.deepEqual(frozen(), ["db"]);
    fence.setLease("db", "none");
    assert.deepEqual(frozen(), []);
  });
});
