import assert from "node:assert/strict";
import { test } from "node:test";
import { createWriteWait, type WriteWait } from "./write-wait.ts";

const request = (handle: bigint, content: string) => ({ kind: "request", handle, content }) as const;
const reply = (handle: bigint) => ({ kind: "reply", handle }) as const;

/** What happens on each connection before it breaks. */
const failures: Readonly<Record<string, (wait: WriteWait, nowMs: number, attempt: bigint) => void>> = {
  "accepts connections and resets them": () => undefined,
  "greets and goes away": (wait, nowMs) => wait.follow({ kind: "handshake" }, nowMs),
  "completes the handshake and goes away": (wait, nowMs) => wait.follow({ kind: "established" }, nowMs),
  "dies at every write"(wait, nowMs, attempt) {
    wait.follow({ kind: "established" }, nowMs);
    wait.follow(request(attempt, "write 0"), nowMs);
  },
  "has a full disk, which takes only some writes"(wait, nowMs, attempt) {
    wait.follow({ kind: "established" }, nowMs);
    wait.follow(request(1n, `overwrite ${attempt}`), nowMs);
    wait.follow(reply(1n), nowMs);
    wait.follow(request(2n, "write 0"), nowMs);
  },
};

for (const [failure, happen] of Object.entries(failures)) {
  test(`a write counts as waiting all the time if the other host ${failure}`, () => {
    const wait = createWriteWait();
    for (let nowMs = 0; nowMs < 20_000; nowMs += 2000) {
      wait.connected(nowMs);
      happen(wait, nowMs, BigInt(nowMs));
      wait.disconnected(nowMs + 10);
    }
    assert.equal(wait.waitingMs(20_000), 20_000);
  });
}

test("a write counts as waiting if the other host hangs, also during the handshake", () => {
  const [early, late] = [createWriteWait(), createWriteWait()];
  for (const wait of [early, late]) wait.connected(0);
  early.follow({ kind: "handshake" }, 0);
  late.follow({ kind: "established" }, 0);
  late.follow(request(1n, "write 0"), 5000);
  assert.deepEqual([early.waitingMs(25_000), late.waitingMs(25_000)], [25_000, 20_000]);
});

test("nothing waits when the guest is idle, or when its repeated write is confirmed", () => {
  const wait = createWriteWait();
  wait.connected(0);
  wait.follow({ kind: "established" }, 0);
  wait.disconnected(60_000);
  assert.equal(wait.waitingMs(90_000), 0);
  for (const handle of [1n, 2n]) {
    wait.disconnected(100_000);
    wait.connected(100_000);
    wait.follow(request(handle, "write 0"), 100_000);
  }
  wait.follow(reply(2n), 101_000);
  assert.equal(wait.waitingMs(200_000), 0);
});
