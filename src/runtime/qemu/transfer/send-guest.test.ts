/** Plays a QEMU whose guest changes its memory as fast as it is sent, unless the guest is slowed down enough. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it } from "node:test";
import type { Clock } from "#base/clock.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import { sendGuest } from "./send-guest.ts";

async function send({ enoughPercent = 0, haltsFirst = false, gibibytesPerPass = 0, holdPort = async () => {} }) {
  const commands: string[] = [];
  const pausesMs: unknown[] = [];
  let [status, passes, percent, isThrottling] = ["active", 0, 0, false];
  const execute: Execute = async (command, args = {}) => {
    if (command === "query-status") return { status: "paused" };
    if (command === "migrate-set-capabilities")
      isThrottling = /"auto-converge","state":true/.test(JSON.stringify(args));
    else if (command === "migrate-set-parameters") pausesMs.push(args["downtime-limit"]);
    else if (command !== "query-migrate") commands.push(command);
    if (command === "migrate-continue") status = "completed";
    if (command !== "query-migrate") return {};
    // QEMU needs a moment to give up.
    if (commands.includes("migrate_cancel")) status = status.startsWith("cancel") ? "cancelled" : "cancelling";
    if (isThrottling && ++passes % 2 === 0) percent = Math.min(99, percent + 20);
    const remaining = Math.max(0, 64 - passes * gibibytesPerPass) * 1024 ** 3;
    const isEnough = percent >= enoughPercent || remaining === 0 || commands.includes("stop");
    if (status === "active" && isEnough) status = "pre-switchover";
    return { status, "cpu-throttle-percentage": percent, ram: { "dirty-sync-count": passes, remaining } };
  };
  const directory = await mkdtemp(join(tmpdir(), "blixard-send-"));
  const clock: Clock = { ...createManualClock(), delay: async () => undefined };
  let statusAtEnd = "";
  const outcome = await sendGuest({
    directory,
    user: undefined,
    execute,
    haltsFirst,
    clock,
    holdPort,
    whileLeaving: (work) => work(execute).finally(() => (statusAtEnd = status)),
    connect: () => assert.fail("this QEMU connects to nothing"),
    signal: AbortSignal.timeout(10_000),
  }).then(() => "sent", String);
  await rm(directory, { recursive: true });
  return { outcome, commands, statusAtEnd, longestPauseMs: Math.max(...pausesMs.map(Number)) };
}

describe("a guest that changes its memory faster than it is sent", () => {
  it("is slowed down until the rest takes only a moment", async () => {
    const { outcome, commands } = await send({ enoughPercent: 99 });
    assert.deepEqual([outcome, commands], ["sent", ["migrate", "migrate-continue"]]);
  });

  it("stays where it is if that does not help, and is never halted for long", async () => {
    const { outcome, commands, longestPauseMs } = await send({ enoughPercent: 100 });
    assert.match(outcome, /faster than the network carries it, although it was slowed down by 99 %/);
    assert.deepEqual([commands, longestPauseMs], [["migrate", "migrate_cancel"], 500]);
  });

  it("is not given up while the rest of its memory shrinks, however long that takes", async () => {
    assert.equal((await send({ enoughPercent: 100, gibibytesPerPass: 0.5 })).outcome, "sent");
  });

  it("is halted first by a QEMU that would lose its writes", async () => {
    const { commands } = await send({ enoughPercent: 100, haltsFirst: true });
    assert.deepEqual(commands, ["stop", "migrate", "migrate-continue"]);
  });
});

it("a guest whose move fails at the last moment continues only when QEMU has given up the migration", async () => {
  const { outcome, commands, statusAtEnd } = await send({ holdPort: () => Promise.reject(new Error("no port")) });
  assert.deepEqual([outcome, commands, statusAtEnd], ["Error: no port", ["migrate", "migrate_cancel"], "cancelled"]);
});
