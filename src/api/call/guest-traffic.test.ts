import assert from "node:assert/strict";
import { test } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createGuestTraffic, guestTrafficLimits } from "./guest-traffic.ts";

const PIECE_BYTES = 2 ** 16;
const RATE = guestTrafficLimits.projectBytesPerSecond;

function start() {
  const clock = createManualClock();
  const traffic = createGuestTraffic(clock);
  const ended = new AbortController();
  const open = (project: string) => (traffic.noteCall(), traffic.open(() => project, ended.signal));
  /** Sends 64 MiB in each second, unless it has to wait. */
  function flood(project: string) {
    const [pace, sent] = [open(project), { bytes: 0 }];
    const send = async (): Promise<void> => {
      for (; !ended.signal.aborted; sent.bytes += PIECE_BYTES) await (pace(PIECE_BYTES) ?? clock.delay(1));
    };
    send().catch(assert.ifError);
    return sent;
  }
  return { clock, traffic, open, flood };
}

test("a copy that has the node to itself never waits", () => {
  const pace = start().open("shop");
  for (let bytes = 0; bytes < 2 ** 30; bytes += PIECE_BYTES) assert.equal(pace(PIECE_BYTES), undefined);
});

test("a flood slows down while others call, and speeds up again afterwards", async () => {
  const { clock, traffic, flood } = start();
  const sent = flood("shop");
  await clock.advance(100);
  traffic.noteCall();
  sent.bytes = 0;
  await clock.advance(1_000);
  assert.ok(sent.bytes < 1.1 * RATE, String(sent.bytes));
  sent.bytes = 0;
  await clock.advance(500);
  assert.ok(sent.bytes > 1.5 * RATE, String(sent.bytes));
});

test("a project with many floods gets no more than a project with one", async () => {
  const { clock, flood } = start();
  const [many, one] = [Array.from({ length: 8 }, () => flood("shop")), flood("blog")];
  await clock.advance(2_000);
  assert.ok(many.reduce((sum, { bytes }) => sum + bytes, 0) < 1.1 * one.bytes);
});

test("typing never waits, not even beside a flood of the same project", async () => {
  const { clock, open, flood } = start();
  flood("shop");
  const type = open("shop");
  for (let key = 0; key < 100; key++) {
    assert.equal(type(1), undefined);
    await clock.advance(20);
  }
});
