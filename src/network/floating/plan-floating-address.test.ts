import assert from "node:assert/strict";
import { test } from "node:test";
import { planFloatingAddress } from "./plan-floating-address.ts";

interface Node {
  readonly isHealthy: boolean;
  /** A node that is cut off does not learn that the cluster has lost it. */
  readonly believesHealthy: boolean;
  readonly canServe: boolean;
  isHolding: boolean;
  conflicts: number;
  rivalIndex?: number;
}

/** All nodes ask at the same moment, which is the worst case. A lower index is a lower MAC address. */
function runRound(nodes: readonly Node[]): void {
  const rivals = nodes.map((node) => nodes.findIndex((other) => other !== node && other.isHolding));
  for (const [index, node] of nodes.entries()) {
    const rivalIndex = rivals[index] ?? -1;
    const rival =
      rivalIndex < 0
        ? undefined
        : { isUnhealthyNode: nodes[rivalIndex]?.isHealthy === false, hasLowerMacAddress: rivalIndex < index };
    if (rivalIndex !== node.rivalIndex) node.conflicts = 0;
    node.rivalIndex = rivalIndex;
    const step = planFloatingAddress({
      ...node,
      isHealthy: node.believesHealthy,
      rival,
      earlierConflicts: node.conflicts,
    });
    node.conflicts = node.isHolding && rival !== undefined ? node.conflicts + 1 : 0;
    node.isHolding = step !== "release";
  }
}

const kinds = {
  good: { isHealthy: true, believesHealthy: true, canServe: true },
  drained: { isHealthy: false, believesHealthy: false, canServe: true },
  cutOff: { isHealthy: false, believesHealthy: true, canServe: true },
  broken: { isHealthy: true, believesHealthy: true, canServe: false },
};

test("from any state, one healthy node ends up with the address, and keeps it", () => {
  const states = Object.entries(kinds).flatMap(([name, kind]) =>
    [true, false].map((isHolding) => ({ name, ...kind, isHolding, conflicts: 0 })),
  );
  const clusters = states.flatMap((a) => states.flatMap((b) => states.map((c) => [a, b, c])));
  for (const start of clusters) {
    const names = start.map(({ name }) => name);
    if (!names.includes("good") || names.filter((name) => name === "cutOff").length > 1) continue;
    const nodes = start.map((node) => ({ ...node }));
    for (let round = 0; round < 8; round++) runRound(nodes);
    const holders = nodes.filter(({ isHolding }) => isHolding);
    assert.deepEqual(
      holders.map(({ name }) => name),
      ["good"],
      JSON.stringify(start),
    );
    runRound(nodes);
    assert.equal(
      nodes.find(({ isHolding }) => isHolding),
      holders[0],
    );
  }
});

test("a node that is drained keeps the address while no other node takes it", () => {
  assert.equal(
    planFloatingAddress({ ...kinds.drained, isHolding: true, rival: undefined, earlierConflicts: 0 }),
    "keep",
  );
});

test("an address that another machine of the LAN uses is not taken, or is given back", () => {
  const rival = { isUnhealthyNode: false, hasLowerMacAddress: false };
  assert.equal(planFloatingAddress({ ...kinds.good, isHolding: false, rival, earlierConflicts: 0 }), "release");
  assert.equal(planFloatingAddress({ ...kinds.good, isHolding: true, rival, earlierConflicts: 4 }), "release");
});
