import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { KV, RangeRequestSchema } from "#gen/etcd/etcd/etcdserverpb/rpc_pb.ts";
import { createEtcdConnection } from "./connection.ts";

const countTimers = (): number => process.getActiveResourcesInfo().filter((type) => type === "Timeout").length;

test("closing ends waiting calls, and leaves no timer that keeps the process alive", async () => {
  const timers = countTimers();
  const path = join(import.meta.dirname, "nobody-listens-here");
  const connection = createEtcdConnection({ endpoints: [{ kind: "unix", path }] });
  const call = connection.unary(KV.method.range, create(RangeRequestSchema), { timeoutMs: 3_600_000 });
  connection.close();
  await assert.rejects(call);
  assert.equal(countTimers(), timers);
});
