import assert from "node:assert/strict";
import { test } from "node:test";
import { judgeFloatingAddress } from "./judge-floating-addresses.ts";

const MINUTE_MS = 60_000;
const held = { address: "192.0.2.50", hasMoved: false, connectionCount: 0 };
const moved = { ...held, hasMoved: true, connectionCount: 2 };
const waits = { reason: "floating_address", temporary: true };

test("a drain waits for its address to move, and warns if no node takes it", () => {
  assert.partialDeepStrictEqual(judgeFloatingAddress(held, 0, true), waits);
  const warning = "no other node has taken 192.0.2.50, so it may not answer while the machine is off";
  assert.equal(judgeFloatingAddress(held, 0, false), warning);
  assert.equal(judgeFloatingAddress(held, 2 * MINUTE_MS, true), warning);
});

test("a drain waits five minutes for the connections that stay, and then warns", () => {
  assert.partialDeepStrictEqual(judgeFloatingAddress(moved, 4 * MINUTE_MS, true), waits);
  const warning = "connections to 192.0.2.50 that end when the machine is switched off: 2";
  assert.equal(judgeFloatingAddress(moved, 5 * MINUTE_MS, true), warning);
  assert.equal(judgeFloatingAddress({ ...moved, connectionCount: 0 }, 0, true), undefined);
});
