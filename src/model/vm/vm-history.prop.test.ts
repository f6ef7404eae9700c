import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import type { NodePolicyEvent } from "../cluster/node-history.ts";
import { addPolicyEvent, nodeHistoryLimits, nodePolicyChanges, observeNode } from "../cluster/node-history.ts";
import { type PlacementEvent, placementRefusalReasons } from "./vm-placement.ts";
import { type VmExit, vmExitCauses } from "./vm-exit.ts";
import type { VmStatus } from "./vm.ts";
import { addPlacement, earlierExits, exitsOf, vmHistoryLimits } from "./vm-history.ts";

const time = fc.integer({ min: 0, max: 4_000_000_000_000 });
const longText = fc.string({ maxLength: 5000 });
const event: fc.Arbitrary<PlacementEvent> = fc.record({
  timeMs: time,
  nodeId: fc.constantFrom("node-1", "node-2", undefined),
  choiceCount: fc.nat(),
  refusals: fc.array(
    fc.record({
      nodeId: fc.string({ maxLength: 63 }),
      reason: fc.constantFrom(...placementRefusalReasons),
      message: longText,
    }),
    { maxLength: 20 },
  ),
  move: fc.constant(undefined),
});
const exit: fc.Arbitrary<VmExit> = fc.record({
  cause: fc.constantFrom(...vmExitCauses),
  exitCode: fc.constant(undefined),
  signal: fc.constant(undefined),
  timeMs: time,
  detail: longText,
});
const bytesOf = (value: unknown): number => Buffer.byteLength(JSON.stringify(value));

test("the history of a VM's placements is limited to 8 KiB, however often it moves and waits", () => {
  fc.assert(
    fc.property(fc.array(event, { maxLength: 40 }), (events) => {
      const history = events.reduce<readonly PlacementEvent[]>(addPlacement, []);
      assert.ok(history.length <= vmHistoryLimits.placements);
      assert.ok(bytesOf(history) <= 8 * 1024, `${bytesOf(history)} bytes`);
      assert.equal(history[0]?.nodeId, events.at(-1)?.nodeId);
      // Waiting is one thing, however often its reasons change.
      assert.ok(
        history.every(
          ({ nodeId }, index) =>
            nodeId !== undefined || history[index + 1]?.nodeId !== undefined || index === history.length - 1,
        ),
      );
    }),
  );
});

test("the history of a VM's ends contains each once, however often its node reports them", () => {
  fc.assert(
    fc.property(fc.uniqueArray(exit, { selector: ({ timeMs }) => timeMs, maxLength: 30 }), (exits) => {
      let status: Pick<VmStatus, "lastExit" | "earlierExits"> | undefined;
      for (const lastExit of exits.flatMap((one) => [one, one])) {
        status = { lastExit, earlierExits: earlierExits(status, lastExit) };
      }
      const known = exitsOf(status).map(({ timeMs }) => timeMs);
      const newestFirst = exits.map(({ timeMs }) => timeMs).toReversed();
      assert.deepEqual(known, newestFirst.slice(0, vmHistoryLimits.exits + 1));
      assert.ok(bytesOf(status?.earlierExits ?? []) <= 4 * 1024);
    }),
  );
});

test("a node's history stays small, however often it comes and goes", () => {
  const observed = fc.record({
    id: fc.constant("node-1"),
    alive: fc.boolean(),
    server: fc.boolean(),
    startTimeMs: fc.nat({ max: 3 }),
  });
  fc.assert(
    fc.property(fc.array(observed, { minLength: 1, maxLength: 100 }), (observations) => {
      const history = observations.reduce<ReturnType<typeof observeNode> | undefined>(
        (known, node, index) => observeNode(known, node, index),
        undefined,
      );
      assert.ok(history !== undefined && history.events.length <= nodeHistoryLimits.lifeEvents);
      const { alive, server, startTimeMs } = observations.at(-1) ?? {};
      assert.deepEqual([history.alive, history.server, history.startTimeMs], [alive, server, startTimeMs]);
      assert.equal(observeNode(history, { id: "node-1", ...history }, 1000), history, "nothing new, nothing to write");
    }),
  );
});

test("the history of a node contains its operators, the newest first", () => {
  const policyEvents = Array.from({ length: 40 }, (_, timeMs): NodePolicyEvent => {
    return { change: nodePolicyChanges[timeMs % 4] ?? "cordon", timeMs, caller: "user ada", trace: undefined };
  });
  const events = policyEvents.reduce<readonly NodePolicyEvent[]>(addPolicyEvent, []);
  assert.deepEqual([events.length, events[0]?.timeMs], [nodeHistoryLimits.policyEvents, 39]);
});
