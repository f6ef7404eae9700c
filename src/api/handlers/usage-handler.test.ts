import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient, createRouterTransport } from "@connectrpc/connect";
import { UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import type { ServerPorts } from "../ports.ts";
import { createUsageHandler } from "./usage-handler.ts";

test("the first figures of a VM are not older than the VM", async () => {
  const clock = createManualClock();
  const timeMs = (Math.floor(clock.now() / 10_000) - 1) * 10_000;
  const vm = { intent: { id: "a", createTimeMs: timeMs + 3000 }, placement: { nodeId: "node-1" } };
  const handler = createUsageHandler({
    clock,
    nodeId: "node-1",
    cache: { snapshot: () => ({ findVm: () => vm }) as unknown as StoreView },
    nodeClient: () => assert.fail("the VM is on this node"),
    usage: {
      currentVms: async () => [],
      vmHistory: async () => [timeMs, timeMs + 10_000].map((each) => ({ timeMs: each, cpu: 1 })),
      currentNode: () => assert.fail("nobody asks for the node"),
      nodeHistory: async () => [],
    },
  } as unknown as ServerPorts);
  const transport = createRouterTransport((router) => router.service(UsageService, handler));
  const { history } = await createClient(UsageService, transport).getVmUsage({ vm: "a", history: { seconds: 60n } });
  assert.deepEqual(
    history?.points.filter(({ cpu }) => cpu !== undefined).map(({ time }) => timeFromMessage(time)),
    [timeMs + 3000, timeMs + 10_000],
  );
});
