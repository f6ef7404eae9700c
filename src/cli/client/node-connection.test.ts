import assert from "node:assert/strict";
import { it } from "node:test";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { CommandTrace } from "../trace/command-trace.ts";
import { NodeConnection } from "./node-connection.ts";

it("two clients that start at the same time share one connection", async () => {
  const sources = { environment: {}, startTimeMs: 0, now: () => 0, randomHex: (bytes: number) => "a1".repeat(bytes) };
  let searches = 0;
  const find = async () => {
    searches++;
    return { kind: "tcp", url: "http://127.0.0.1:1", token: undefined } as const;
  };
  const signal = new AbortController().signal;
  await using node = new NodeConnection({
    find,
    trace: new CommandTrace("vm list", sources, false),
    interrupted: () => signal,
  });
  await Promise.allSettled([node.client(VmService).listVms({}), node.client(NodeService).listNodes({})]);
  assert.equal(searches, 1);
});
