import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient, createRouterTransport } from "@connectrpc/connect";
import type { ControlPlane } from "#agent/control-plane.ts";
import { ControlPlaneService } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { createManualClock, type ManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { heartbeatTiming, LEASE_TTL_MS } from "#model/cluster/lease-timing.ts";
import { createRemoteControlPlane } from "./remote-control-plane.ts";

interface TestServer {
  readonly clock: ManualClock;
  readonly controlPlane: ControlPlane;
  /** Number of calls so far. */
  readonly calls: number;
}

/** @param answer TTL for a heartbeat. Undefined: the server ends the call instead */
function startServer(answer: (leaseId: string) => Promise<bigint | undefined>): TestServer {
  let calls = 0;
  const transport = createRouterTransport(({ service }) => {
    service(ControlPlaneService, {
      async *renewLease(requests) {
        calls++;
        for await (const { leaseId } of requests) {
          const ttlMs = await answer(leaseId);
          if (ttlMs === undefined) return;
          yield { grant: { leaseId, ttlMs } };
        }
      },
    });
  });
  const client = createClient(ControlPlaneService, transport);
  const clock = createManualClock();
  const { tracing } = createMemoryTelemetry();
  return {
    controlPlane: createRemoteControlPlane({ client, instanceId: "run", clock, tracing }),
    clock,
    get calls() {
      return calls;
    },
  };
}

test("all heartbeats of a node use one call", async () => {
  const server = startServer(async () => 15_000n);
  for (const leaseId of ["a", "b", "c"]) {
    assert.equal((await server.controlPlane.heartbeat(leaseId)).leaseId, leaseId);
  }
  assert.equal(server.calls, 1);
});

test("after a heartbeat has failed, the next one uses another call", async () => {
  const answers = [15_000n, undefined, 15_000n];
  const server = startServer(async () => answers.shift());
  await server.controlPlane.heartbeat("a");
  await assert.rejects(server.controlPlane.heartbeat("a"), { code: "NODE_UNREACHABLE" });
  await server.controlPlane.heartbeat("a");
  assert.equal(server.calls, 2);
});

test("the next heartbeat neither waits for a late answer nor gets it", async () => {
  const late = Promise.withResolvers<bigint>();
  const arrived = Promise.withResolvers<void>();
  const answers = [late.promise, Promise.resolve(20_000n)];
  const server = startServer(async () => {
    arrived.resolve();
    return answers.shift();
  });
  const first = server.controlPlane.heartbeat("a");
  await arrived.promise;
  await server.clock.advance(heartbeatTiming.timeoutMs);
  assert.equal((await server.controlPlane.heartbeat("a")).ttlMs, 20_000);
  late.resolve(10_000n);
  assert.equal((await first).ttlMs, 10_000);
});

test("a heartbeat without an answer fails when it could no longer help", async () => {
  const server = startServer(() => new Promise(() => undefined));
  const failed = assert.rejects(server.controlPlane.heartbeat("a"), { code: "DEADLINE_EXCEEDED" });
  await server.clock.advance(LEASE_TTL_MS);
  await failed;
});
