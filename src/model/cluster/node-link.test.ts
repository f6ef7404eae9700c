import assert from "node:assert/strict";
import { test } from "node:test";
import { compareClocks } from "./node-link.ts";

const links = (offsets: Readonly<Record<string, number>>) =>
  Object.entries(offsets).map(([nodeId, clockOffsetMs]) => ({ nodeId, clockOffsetMs, roundTripMs: 0 }));
const clocks = (offsets: Readonly<Record<string, number>>) => Object.fromEntries(compareClocks("own", links(offsets)));

test("the clock that differs from most others counts as wrong, also if it is this node's", () => {
  assert.deepEqual(clocks({ a: 0, b: 60_000 }), { own: 0, a: 0, b: 60_000 });
  assert.deepEqual(clocks({ a: 60_000, b: 60_000 }), { own: -60_000, a: 0, b: 0 });
  assert.deepEqual(clocks({ a: -5, b: 5, c: 60_000 }), { own: 0, a: -5, b: 5, c: 60_000 });
});

test("with two nodes, the clock of the node that is called counts as right", () => {
  assert.deepEqual(clocks({ a: 60_000 }), { own: 0, a: 60_000 });
  assert.deepEqual(clocks({ a: -60_000 }), { own: 0, a: -60_000 });
  assert.deepEqual(clocks({}), { own: 0 });
});

test("a slow answer does not make a clock look wrong, and does not hide one that is", () => {
  const slow = (nodeId: string, clockOffsetMs: number) => ({ nodeId, clockOffsetMs, roundTripMs: 800 });
  const compare = (...measured: ReturnType<typeof slow>[]) => Object.fromEntries(compareClocks("own", measured));
  assert.deepEqual(compare(slow("a", 393), slow("b", -393)), { own: 0, a: 0, b: 0 });
  assert.deepEqual(compare(slow("a", 393), slow("b", 390)), { own: 0, a: 0, b: 0 });
  assert.deepEqual(compare(slow("a", -5_000), slow("b", 100)), { own: 0, a: -4_600, b: 0 });
});
