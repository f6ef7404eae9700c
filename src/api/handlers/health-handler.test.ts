import assert from "node:assert/strict";
import { test } from "node:test";
import { queryObjects } from "node:v8";
import { create } from "@bufbuild/protobuf";
import type { HandlerContext } from "@connectrpc/connect";
import {
  HealthCheckRequestSchema,
  HealthCheckResponse_ServingStatus as Status,
} from "#gen/grpc/grpc/health/v1/health_pb.ts";
import { createHealthHandler, type HealthHandler } from "./health-handler.ts";

function watch({ service }: HealthHandler, signal: AbortSignal) {
  return service.watch(create(HealthCheckRequestSchema), { signal } as HandlerContext)[Symbol.asyncIterator]();
}

test("a watch reports each change, also one that comes while its caller reads", async () => {
  const health = createHealthHandler([]);
  const statuses = watch(health, new AbortController().signal);
  assert.deepEqual((await statuses.next()).value, { status: Status.NOT_SERVING });
  health.setServing(true);
  assert.deepEqual((await statuses.next()).value, { status: Status.SERVING });
  const next = statuses.next();
  health.setServing(false);
  assert.deepEqual((await next).value, { status: Status.NOT_SERVING });
});

test("the node keeps nothing of a watch that has ended", async () => {
  class CallEnded extends Error {}
  const health = createHealthHandler([]);
  async function watchAndLeave(): Promise<void> {
    const call = new AbortController();
    const statuses = watch(health, call.signal);
    await statuses.next();
    const next = statuses.next();
    await new Promise(setImmediate);
    call.abort(new CallEnded());
    assert.equal((await next).done, true);
  }
  await watchAndLeave();
  await new Promise(setImmediate);
  assert.equal(queryObjects(CallEnded), 0);
  // The handler must live until here.
  health.setServing(true);
});
