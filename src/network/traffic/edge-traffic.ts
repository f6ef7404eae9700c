/**
 * The metrics, histories and spans of what passes the node's proxy.
 *
 *   each request ─► a line in a pipe ─► count-requests.ts ─┬─► request-spans.ts ─► the project's telemetry
 *   HAProxy's own counters ─► process-counters.ts ─────────┴─► a tally for each service and VM ─► metrics, charts
 *
 * While the proxy does not run, this module has no timer and no descriptor.
 */
import { closeSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import * as z from "zod/mini";
import { edgeRecordDrops } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { matchJson } from "#base/json.ts";
import type { Repetition } from "#base/tasks.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import { durationBoundsMs, type RecentRequests, type ServiceTraffic, trafficFigures } from "#model/network/traffic.ts";
import { replaceVolatileFile } from "#process/durable-file.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import { readOrEmptySync } from "#process/read-file.ts";
import type { GuestTelemetry } from "#telemetry/guest-port.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { ProxyOptions } from "../proxy/kept-proxy.ts";
import { createRequestCounter, type DropReason } from "./count-requests.ts";
import { createMemberRequests } from "./member-requests.ts";
import { type CountingProcess, createProcessCounters, readingsSchema } from "./process-counters.ts";
import { openLargePipe, readPipe } from "./record-pipe.ts";
import { createRequestSpans } from "./request-spans.ts";
import { createServiceTallies, recentRequestsOf, type TalliesOptions, trafficOf } from "./service-tallies.ts";
import { savedTallySchema } from "./tally.ts";

export interface EdgeTraffic {
  /** Nothing is read before the first goal, because records have only the IDs of services and VMs. */
  readonly ofProxy: Required<Pick<ProxyOptions, "openRecords" | "onGoal" | "beforeEnd">>;
  readonly readTraffic: (serviceId: string, historyMs: number) => Promise<ServiceTraffic | undefined>;
  readonly listRecentRequests: () => readonly RecentRequests[];
  /** Leaves the counts to the next daemon. */
  stop(): Promise<void>;
}

export interface EdgeTrafficOptions extends Pick<TalliesOptions, "findVm" | "charts"> {
  readonly nodeId: string;
  readonly runDir: string;
  readonly tools: FindToolOptions;
  readonly clock: Clock;
  readonly telemetry: Pick<Telemetry, "metrics" | "tasks">;
  readonly recordSpans: GuestTelemetry["recordEdgeSpans"];
  readonly memberCounts?: GuestTelemetry["members"] | undefined;
  readonly processes: () => readonly CountingProcess[];
}

/** Two readings fall into each step of a chart. */
const READ_INTERVAL_MS = 5000;
/** Another version may have other figures or buckets. */
const LAYOUT = [...trafficFigures, ...durationBoundsMs].join();
const savedSchema = z.object({
  layout: z.literal(LAYOUT),
  tallies: z.record(z.string(), savedTallySchema),
  readings: readingsSchema,
});

export function createEdgeTraffic(options: EdgeTrafficOptions): EdgeTraffic {
  const { runDir, tools, clock, processes } = options;
  const { metrics, tasks } = options.telemetry;
  const [pipePath, savedPath] = [join(runDir, "requests.pipe"), join(runDir, "traffic.json")];
  const onDropped = (reason: DropReason, count: number): void =>
    metrics.bind(edgeRecordDrops, { "blixard.edge.drop.reason": reason }).add(count);
  const tallies = createServiceTallies({ ...options, metrics });
  const spans = createRequestSpans({ ...options, tasks, onDropped: (count) => onDropped("span", count) });
  const members = createMemberRequests(options.memberCounts, spans);
  const requests = createRequestCounter({ metrics, tallies, members, onDropped });
  const counters = createProcessCounters({ ...options, metrics, tallies, members, onDropped });
  const task = { name: "edge_traffic", warning: "cannot count the traffic of the proxy", clock } as const;
  const wake = createWakeSignal(clock);
  let reader: Repetition | undefined;
  let hasGoal = false;

  const loop = tasks.repeat({ ...task, wake }, async () => {
    if (tallies.services.size + processes().length === 0) {
      const old = reader;
      reader = undefined;
      await old?.stop();
      return Infinity;
    }
    reader ??= tasks.repeat({ ...task, subject: "requests", stableAfterMs: READ_INTERVAL_MS }, (signal) =>
      readPipe(pipePath, tools, { clock, onLines: requests.count }, signal).then(() => "done"),
    );
    reader.start();
    await counters.readAll();
    tallies.flushCharts();
    return READ_INTERVAL_MS - (clock.now() % READ_INTERVAL_MS);
  });

  /** The file is used only once. After a crash, it would set the counters back. */
  function takeOver() {
    const saved = matchJson(savedSchema, readOrEmptySync(savedPath));
    counters.adopt(saved?.readings, statSync(savedPath, { throwIfNoEntry: false })?.mtimeMs);
    rmSync(savedPath, { force: true });
    hasGoal = true;
    return saved?.tallies;
  }

  const ofProxy: EdgeTraffic["ofProxy"] = {
    async openRecords() {
      const fd = await openLargePipe(pipePath, tools);
      return { fd, [Symbol.dispose]: () => closeSync(fd) };
    },
    onGoal({ services, routes }) {
      const routesByService = Map.groupBy(routes, ({ serviceId }) => serviceId);
      const all = services.map((service) => ({ ...service, routes: routesByService.get(service.id) ?? [] }));
      tallies.update(all, hasGoal ? undefined : takeOver());
      requests.forgetKinds();
      loop.start();
      if (reader === undefined) wake.wake();
    },
    beforeEnd: async (process) => hasGoal && counters.readLast(process),
  };

  return {
    ofProxy,
    async readTraffic(serviceId, historyMs) {
      const counted = tallies.services.get(serviceId);
      return counted && trafficOf(counted, historyMs, clock.now());
    },
    listRecentRequests: () =>
      [...tallies.services.values()].flatMap((each) => recentRequestsOf(each, clock.now()) ?? []),
    async stop() {
      await loop.stop();
      await reader?.stop();
      spans.flush();
      tallies.flushCharts();
      if (tallies.services.size === 0) return;
      const saved = { layout: LAYOUT, tallies: tallies.save(), readings: counters.save() };
      await tasks.run(task, () => replaceVolatileFile(savedPath, JSON.stringify(saved))).ended;
    },
  };
}
