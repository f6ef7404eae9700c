/**
 * What a guest's batch of 512 spans costs the node, from its bytes to the queue of a destination, against decoding and
 * encoding it. Both are measured in CPU time, in alternation.
 */
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import { ExportTraceServiceRequestSchema as Request } from "#gen/otlp/opentelemetry/proto/collector/trace/v1/trace_service_pb.ts";
import type { GuestRequest } from "#telemetry/guest-port.ts";
import { createCallInlets } from "#telemetry/guest/calls/call-inlets.ts";
import { createMemberCounts } from "#telemetry/guest/group/member-counts.ts";
import { type InletEnvironment, openGuestInlet } from "#telemetry/guest/guest-inlet.ts";
import { createInertMetrics } from "#telemetry/metrics/inert-metrics.ts";
import { encodeJson } from "#telemetry/otlp/encode/encode-json.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createRandomIds } from "#telemetry/tracing/random-ids.ts";
import { aGuestSpan, tracesRequest } from "#test/support/guest-requests.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const SPANS = 512;
const BLOCKS = 15;
const WARM_UP_BLOCKS = 3;

export async function benchForwardSpans(): Promise<BenchmarkRow[]> {
  const spans = Array.from({ length: SPANS }, (_, index) => aGuestSpan({ attributes: attributesOf(index) }));
  const body = tracesRequest(spans);
  const json = encodeJson("traces", body);
  const clock = createSystemClock();
  let forwarded = 0;
  const boot = { traceId: "a".repeat(32), spanId: "b".repeat(16), sampled: true };
  const outlet: Pick<InletEnvironment, "scope" | "routes" | "keeper"> = {
    scope: { name: "blixard" },
    routes: {
      isReady: () => true,
      expectsTotals: () => true,
      forward: (_vm, _signal, { items }) => void (forwarded = items),
    },
    // This thread only copies the bytes for the history.
    keeper: { keepOfVm: ({ request }) => void new Uint8Array(request.bytes) },
  };
  using inlet = openGuestInlet(
    {
      nodeId: "node-1",
      resource: { attributes: { "service.name": "blixard" } },
      ...outlet,
      bytesPerSecond: 2 ** 40,
      maximumSeries: 0,
      calls: createCallInlets({ ...outlet, ids: createRandomIds(), clock, tasks: strictTasks() }),
      members: createMemberCounts(clock),
      turns: { enter: () => undefined },
      newSpanId: () => boot.spanId,
      clock,
      metrics: createInertMetrics(),
      logger: createMemoryTelemetry().logger,
    },
    {
      ...{ vmId: crypto.randomUUID(), vmName: "web", project: "shop", bootId: () => "0a1b2c3d" },
      causes: () => [{ relation: "boot", context: boot, startTimeMs: 0, endTimeMs: 1 }],
      interruptions: () => [],
      keepRecords: () => Promise.resolve(),
      interruptionLagMs: () => 0,
    },
  );
  const forward = (encoding: GuestRequest["encoding"], bytes: Buffer) => async () => {
    forwarded = 0;
    await inlet.receive({ signal: "traces", encoding, compression: undefined, body: bytes });
    if (forwarded !== SPANS) throw new Error("the spans were not forwarded");
  };
  const blocks: { readonly protobuf: number; readonly json: number; readonly codec: number }[] = [];
  for (let block = -WARM_UP_BLOCKS; block < BLOCKS; block++) {
    const times = {
      protobuf: await cpuMs(20, forward("protobuf", body)),
      json: await cpuMs(4, forward("json", json)),
      codec: await cpuMs(4, () => toBinary(Request, fromBinary(Request, body))),
    };
    if (block >= 0) blocks.push(times);
  }
  const row = (what: string, unit: string, of: (block: (typeof blocks)[number]) => number, atMost?: number) => ({
    what,
    unit,
    interval: bootstrap(blocks.map(of), median),
    budget: atMost === undefined ? undefined : speedBudget({ atMost }),
    observations: BLOCKS,
  });
  return [
    row(`forward ${SPANS} spans of a guest (${Math.round(body.length / 1000)} kB)`, "ms", (block) => block.protobuf),
    row("the same spans as JSON", "ms", (block) => block.json),
    row("decode and encode them", "ms", (block) => block.codec),
    row("forwarding over decoding and encoding", "×", (block) => block.protobuf / block.codec, 0.2),
  ];
}

/** Those of a span of an HTTP server. */
function attributesOf(index: number): Record<string, string> {
  return {
    "http.request.method": "GET",
    "http.route": "/orders/{id}",
    "url.path": `/orders/${index}`,
    "url.scheme": "https",
    "server.address": "shop.example.com",
    "client.address": "203.0.113.7",
    "network.protocol.version": "1.1",
    "user_agent.original": "Mozilla/5.0 (X11; Linux x86_64)",
  };
}

async function cpuMs(calls: number, work: () => unknown): Promise<number> {
  const before = process.cpuUsage();
  for (let call = 0; call < calls; call++) await work();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1000 / calls;
}
