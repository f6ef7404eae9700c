import assert from "node:assert/strict";
import { test } from "node:test";
import { findDoubles, type NodeHistory, readGuestRuns } from "./guest-history.ts";

const timeAt = (second: number): number => Date.UTC(2030, 0, 1, 0, 0, second);

function history(nodeId: string, states: readonly [second: number, state: string, reason?: string][]): NodeHistory {
  const lines = states.map(([second, state, reason]) =>
    JSON.stringify({
      time: new Date(timeAt(second)),
      "blixard.vm.name": "web",
      "blixard.vm.state": state,
      "blixard.vm.state_reason": reason,
    }),
  );
  return { nodeId, log: `not a record\n${lines.join("\n")}\n`, deaths: [], standstills: [] };
}

const doublesOf = (...nodes: readonly NodeHistory[]): readonly string[] => findDoubles(nodes.flatMap(readGuestRuns));

test("the checker finds exactly the guests that ran on two nodes at the same time", () => {
  const first = history("a", [
    [1, "preparing"],
    [2, "starting"],
    [3, "running"],
    [9, "stopped"],
  ]);
  const overlapping = history("b", [[8, "starting"]]);
  assert.match(doublesOf(first, overlapping).join(), /web ran on a and on b for 1000 ms/);
  assert.deepEqual(doublesOf(first, history("b", [[9, "starting"]])), []);
  assert.deepEqual(doublesOf({ ...first, deaths: [timeAt(5)] }, overlapping), [], "it died with its node");
  const sender = history("a", [
    [3, "migrating"],
    [6, "paused", "guest_sent"],
    [7, "stopping"],
  ]);
  assert.deepEqual(doublesOf(sender, overlapping), [], "it has moved");
  assert.match(doublesOf(sender, history("b", [[5, "running"]])).join(), /for 1000 ms/, "it has arrived too early");
  const still = { startTimeMs: timeAt(4), endTimeMs: timeAt(9) };
  assert.deepEqual(doublesOf({ ...first, standstills: [still] }, overlapping), [], "nothing ran meanwhile");
});
