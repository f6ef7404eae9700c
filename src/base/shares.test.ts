import assert from "node:assert/strict";
import { test } from "node:test";
import { createShares, holderOfAddress, type Shares } from "./shares.ts";

function takeAll(shares: Shares, ...holders: string[]): number {
  let count = 0;
  while (shares.take(...holders) !== undefined) count++;
  return count;
}

test("each greedy holder gets half of what the earlier ones have left", () => {
  const shares = createShares(16);
  assert.deepEqual(
    ["a", "b", "c", "d", "e", "f"].map((holder) => takeAll(shares, holder)),
    [8, 4, 2, 1, 1, 0],
  );
});

test("a maximum for each holder leaves room for more of them", () => {
  const shares = createShares(16, 4);
  assert.deepEqual(
    ["a", "b", "c", "d", "e", "f"].map((holder) => takeAll(shares, holder)),
    [4, 4, 4, 2, 1, 1],
  );
});

test("a member leaves room for its group, and no number of members takes over two thirds", () => {
  const shares = createShares(300);
  const taken = Array.from({ length: 100 }, (_, member) => takeAll(shares, "shop", `user ${member}`));
  assert.deepEqual(taken.slice(0, 2), [150, 38]);
  assert.equal(takeAll(shares), 100);
});

test("a slot that is released twice is free once", () => {
  const shares = createShares(1);
  const slot = shares.take("a");
  for (const _ of [1, 2]) slot?.[Symbol.dispose]();
  assert.equal(takeAll(shares), 1);
});

test("the addresses of one IPv6 network are one holder", () => {
  const addresses = ["2001:db8::1", "2001:db8::5:6:7:8", "2001:db8:0:1::1", "::ffff:192.0.2.1", "::ffff:192.0.2.2"];
  assert.deepEqual(addresses.map(holderOfAddress), [
    "2001:db8:0:0::/64",
    "2001:db8:0:0::/64",
    "2001:db8:0:1::/64",
    "::ffff:192.0.2.1",
    "::ffff:192.0.2.2",
  ]);
});
