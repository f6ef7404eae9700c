/** Has a process of its own, because it takes long to search a large memory. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { queryObjects } from "node:v8";
import { createContextValues, type HandlerContext } from "@connectrpc/connect";
import { createNodeGateway, type NodeGatewayOptions } from "#control/cluster/node-gateway.ts";
import type { WatchAssignmentsRequest, WatchAssignmentsResponse } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { createTurns } from "#base/turns.ts";
import { createChangeFeed } from "#store/cache/change-feed.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { anAssignment } from "#test/support/agent-fixtures.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { type Call, callKey } from "#api/call/call.ts";
import { createControlPlaneHandler } from "#api/handlers/control-plane-handler.ts";

/** To find it in memory. */
class Listed {
  readonly isListed = true;
}

test("a server keeps nothing of the list that it has sent to a node while the node waits for changes", async () => {
  const feed = createChangeFeed(10);
  feed.publishEverything(1n);
  const options = {
    nodeId: "node-1",
    cache: { subscribe: feed.subscribe },
    placements: {
      assignmentsOf: async () => ({
        revision: 1n,
        assignments: [Object.assign(new Listed(), anAssignment())].values(),
      }),
    },
    statuses: { list: async () => [].values() },
    turns: createTurns(createSystemClock()),
  } as unknown as NodeGatewayOptions;
  const handler = createControlPlaneHandler({
    controlPlaneFor: () => createNodeGateway(options),
    cache: options.cache,
    telemetry: createMemoryTelemetry(),
    clock: createSystemClock(),
  });
  const caller = { principal: { kind: "node", nodeId: "node-1" } };
  const values = createContextValues().set(callKey, { caller } as Call);
  const ending = new AbortController();
  const context = { values, signal: ending.signal } as HandlerContext;
  const messages = handler.watchAssignments({} as WatchAssignmentsRequest, context)[Symbol.asyncIterator]();

  const sizes: number[] = [];
  const read = async (): Promise<boolean> => {
    const { event }: WatchAssignmentsResponse = (await messages.next()).value;
    if (event.case !== "snapshot") assert.fail("not a list");
    sizes.push(event.value.assignments.length);
    return event.value.complete;
  };
  while (!(await read()));
  const waiting = messages.next();
  await nextTurn();
  assert.deepEqual(sizes, [1, 0], "the last message is empty, because others keep it");
  assert.equal(queryObjects(Listed), 0);
  ending.abort();
  feed.close();
  await waiting;
});
