/**
 * Prints how many bytes of each gRPC call are moved to V8's old generation, in client and server together. Run it with
 * `--expose-gc`, and with a heap that needs no full garbage collection.
 */
import { once } from "node:events";
import { mkdtempDisposable } from "node:fs/promises";
import { connect } from "node:http2";
import { connect as connectSocket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { GCProfiler, type HeapSpaceStatistics } from "node:v8";
import { createApiServer } from "#api/api-server.ts";
import { serve } from "#api/routes.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { createInertMetrics } from "#telemetry/metrics/inert-metrics.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createContextPolicy } from "#telemetry/tracing/context-policy.ts";
import { createInertTracing } from "#telemetry/tracing/inert-tracing.ts";
import { createMemoryTelemetry } from "./memory-telemetry.ts";

const CALLS = 1_000;
const CONCURRENCY = 8;
const EMPTY_MESSAGE = Buffer.alloc(5);

await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-memory-"));
const socketPath = join(directory.path, "api.sock");
const metrics = createInertMetrics();
const tracing = createInertTracing(createContextPolicy({}, metrics));
const server = createApiServer({
  telemetry: { metrics, tracing, logger: createMemoryTelemetry().logger },
  clock: createSystemClock(),
  socketPath,
  services: [serve(VmService, { getVm: () => ({}) })],
});
await server.start();
const session = connect("http://localhost", { createConnection: () => connectSocket(socketPath) });

async function call(count: number): Promise<void> {
  const headers = { ":method": "POST", ":path": "/blixard.v1.VmService/GetVm", "content-type": "application/grpc" };
  let remaining = count;
  const caller = async (): Promise<void> => {
    while (remaining-- > 0) await once(session.request(headers).resume().end(EMPTY_MESSAGE), "trailers");
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, caller));
}

function oldBytes(heap: { readonly heapSpaceStatistics: readonly HeapSpaceStatistics[] }): number {
  return heap.heapSpaceStatistics.find(({ spaceName }) => spaceName === "old_space")?.spaceUsedSize ?? Number.NaN;
}

await call(100);
// Long-lived objects are old afterwards, as in a node that has run for a while.
for (let round = 0; round < 2; round++) globalThis.gc?.();
const profiler = new GCProfiler();
profiler.start();
await call(CALLS);
const bytes = profiler
  .stop()
  .statistics.filter(({ gcType }) => gcType === "Scavenge")
  .reduce((sum, { beforeGC, afterGC }) => sum + oldBytes(afterGC) - oldBytes(beforeGC), 0);
process.stdout.write(`${Math.round(bytes / CALLS)}\n`);
session.close();
await server.stop({ timeoutMs: 0 });
