/** A node's telemetry without any destination, with one canary whose requests are being compared. */
import assert from "node:assert/strict";
import { type CountSource, sumCounts } from "#model/group/request-counts.ts";
import { createTelemetry } from "#telemetry/create-telemetry.ts";
import type { GuestSource } from "#telemetry/guest-port.ts";
import { WARM_UP_MS } from "#telemetry/guest/group/member-counts.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { keepInMemory } from "./memory-history.ts";

export async function openMemberInlet(source: Partial<GuestSource> = {}) {
  const real = createSystemClock();
  let skippedMs = 0;
  const telemetry = createTelemetry({
    resource: { serviceName: "blixard", serviceVersion: "1", clusterName: "a", clusterId: "a", nodeId: "node-1" },
    tracing: { enabled: true, samplingRatio: 0, destinations: [] },
    metrics: { enabled: true, runtimeMetrics: false, destinations: [] },
    logging: { level: "error", format: "json", colour: false, destinations: [] },
    writeLog: (line) => assert.fail(line),
    clock: { ...real, monotonicMs: () => real.monotonicMs() + skippedMs },
  });
  const { guests } = telemetry;
  await guests.routes.setProjects([]);
  const inlet = guests.open({
    ...{ vmId: "canary", vmName: "web-v7-a", project: "shop", owner: { kind: "group", name: "web", version: 7 } },
    ...{ bootId: () => "boot", causes: () => [], interruptions: () => [], interruptionLagMs: () => 0 },
    checks: () => [{ path: "/health", intervalMs: 2000 }],
    async keepRecords() {},
    ...source,
  });
  const taken = [...guests.members.read("canary", "new").sources];
  return {
    telemetry,
    history: keepInMemory(telemetry),
    inlet,
    skip: (durationMs = WARM_UP_MS) => void (skippedMs += durationMs),
    /** Takes the counts as the leader does, and returns the last reading with the totals of all. */
    take(wanted: CountSource) {
      taken.push(...guests.members.read("canary", "new").sources);
      const own = taken.filter((each) => each.source === wanted);
      return { ...own.at(-1), ...sumCounts(own) };
    },
    async [Symbol.asyncDispose]() {
      inlet[Symbol.dispose]();
      await telemetry.shutdown(1000);
    },
  };
}
