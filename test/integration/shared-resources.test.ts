/** The list of shared resources in the security page has the figures of the code, and names tests that exist. */
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { MAXIMUM_CONCURRENT_LAUNCHES } from "#agent/agent.ts";
import { MAXIMUM_TRANSFERS } from "#agent/backup/node-backups.ts";
import { CONCURRENT_SEARCHES, WORK_BYTES } from "#agent/log/search-logs.ts";
import { defaultApiLimits as api } from "#api/api-server.ts";
import { denialLimits } from "#api/call/audit.ts";
import { STRANGERS_PART } from "#api/call/call-shares.ts";
import { guestTrafficLimits } from "#api/call/guest-traffic.ts";
import { NODE_PART, STRANGERS_CONNECTIONS } from "#api/transport/http-connections.ts";
import { RESETS_PER_SECOND } from "#api/transport/http-front.ts";
import { MAXIMUM_PROBES } from "#backup/folder-access.ts";
import { MAXIMUM_SHORT_CALLS } from "#backup/worker-archive.ts";
import { approximateSize as size } from "#base/quantity.ts";
import { createShares } from "#base/shares.ts";
import { DEFAULT_ORDERS_PER_HOUR } from "#config/acme-keys.ts";
import { proxyDefaults } from "#config/schema.ts";
import { activeLimits } from "#control/apply/run/plan-admission.ts";
import { jobLimits } from "#control/backup/plan-jobs.ts";
import { MAXIMUM_RUNNING_ORDERS } from "#control/certificate/plan-orders.ts";
import { MAXIMUM_OPERATION_BYTES } from "#control/loop/operation-reconciler.ts";
import { httpServerRequestDuration } from "#gen/telemetry/metrics.ts";
import { serialLogLimits } from "#guardian/serial-log.ts";
import { DEFAULT_MAXIMUM_IMPORTS } from "#image/image-store.ts";
import { secretLimits } from "#kinds/declared/secret/secret.ts";
import { MAXIMUM_SECRET_BYTES } from "#model/secret/secret-value.ts";
import { keptLogLimits } from "#model/log/kept-logs.ts";
import { defaultQuotas } from "#model/quota.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import { traceRuleLimits } from "#model/telemetry/trace-rule.ts";
import { nodeShareLimits } from "#store/writes/node-share.ts";
import { shareOf } from "#network/proxy/plan-configuration.ts";
import { planReplacedLimits } from "#network/proxy/plan-replacement.ts";
import { samplingLimit } from "#network/proxy/plan-telemetry.ts";
import { histogramLimits } from "#network/traffic/tally.ts";
import { MAXIMUM_FLOWS } from "#network/udp/relay.ts";
import { streamLimits } from "#runtime/qemu/channel/agent-port.ts";
import { writeLimits } from "#store/writes/write-rates.ts";
import { guestTraceLimits } from "#telemetry/guest/guest-traces.ts";
import { metricsServerLimits } from "#telemetry/http/metrics-server.ts";

const page = new URL("../../docs/explanation/security.md", import.meta.url);
const [, section = ""] = /^## Shared resources$([^]*?)^## /m.exec(readFileSync(page, "utf8")) ?? [];
const rows = section
  .split("\n")
  .filter((line) => line.startsWith("| ") && !line.startsWith("| resource"))
  .map((line) => line.slice(2, -2).split(" | "));

/** The most that these holders get. */
function most(total: number, holdersOf: (count: number) => readonly string[] = () => ["one"]): number {
  const shares = createShares(total);
  let count = 0;
  while (shares.take(...holdersOf(count)) !== undefined) count++;
  return count;
}

const slots = (total: number) => [total, most(total)];
const calls = (total: number) => [
  total,
  most(total, (user) => ["project", `${user}`]),
  most(total),
  ...slots(total * STRANGERS_PART),
];

/** By the beginning of a row, in the order of its cells. */
const figures: Readonly<Record<string, readonly (number | string)[]>> = {
  "API connections": [api.maximumConnections, api.maximumConnections * STRANGERS_CONNECTIONS],
  "API calls": calls(api.maximumCalls),
  "streams and watches": calls(api.maximumStreamingCalls),
  "cancelled calls": [RESETS_PER_SECOND, RESETS_PER_SECOND],
  "audit records of denied calls": [denialLimits.burst, denialLimits.perSecond],
  "output and input": [guestTrafficLimits.projectBytesPerSecond, guestTrafficLimits.callBytesPerSecond].map(size),
  "commands in a guest": [streamLimits.process],
  "logs of deleted VMs": [size(keptLogLimits.bytes), keptLogLimits.count],
  "searches in logs": [CONCURRENT_SEARCHES, size(WORK_BYTES)],
  "values of secrets": [secretLimits.bytesOfProject, MAXIMUM_SECRET_BYTES].map(size),
  "serial logs": [size(serialLogLimits.capacityBytes)],
  "traces in memory": [telemetryDefaults.recorder.maximumSpans, size(telemetryDefaults.recorder.maximumBytes)],
  "traces of guests": [guestTraceLimits.totalBytes, guestTraceLimits.vmBytes].map(size),
  "metric series of guests": [telemetryDefaults.guests.maximumSeries],
  "connections to the metrics page": [
    metricsServerLimits.maximumConnections,
    metricsServerLimits.maximumConnectionsPerClient,
  ],
  "[requests and connections in the proxy]": [
    proxyDefaults.maxConnections,
    shareOf(proxyDefaults),
    proxyDefaults.maxRequestRate,
    shareOf(proxyDefaults),
  ],
  "[old processes of the proxy]": [planReplacedLimits(0).total, planReplacedLimits(0).perProject],
  "[spans and histograms of the edge]": [
    httpServerRequestDuration.seriesLimit ?? 0,
    samplingLimit.requests,
    samplingLimit.seconds,
    histogramLimits.project,
  ],
  "clients of published UDP": [MAXIMUM_FLOWS],
  imports: slots(DEFAULT_MAXIMUM_IMPORTS),
  launches: slots(MAXIMUM_CONCURRENT_LAUNCHES),
  backups: slots(jobLimits.backupsOnNode),
  "transfers of restores": slots(MAXIMUM_TRANSFERS),
  "processes that probe": slots(MAXIMUM_PROBES),
  "workers that read": slots(MAXIMUM_SHORT_CALLS),
  "objects and images": [defaultQuotas.objectCount],
  "records of VMs": [size(defaultQuotas.recordBytes)],
  "large writes": [writeLimits.burstBytes, writeLimits.bytesPerSecond].map(size),
  "what one node writes": [
    nodeShareLimits.orphans,
    ...[nodeShareLimits.orphanBytes, nodeShareLimits.recordBytes].map(size),
  ],
  "connections of other nodes": [api.maximumNodeConnections, api.maximumNodeConnections * NODE_PART],
  "operation IDs": [size(MAXIMUM_OPERATION_BYTES)],
  "applies in progress": [activeLimits.applies, size(activeLimits.bytes)],
  "trace rules": slots(traceRuleLimits.rules),
  "running backups": slots(jobLimits.backups),
  "running restores": slots(jobLimits.restores),
  "running tests": slots(jobLimits.tests),
  "running checks": slots(jobLimits.upkeep),
  "running orders": [MAXIMUM_RUNNING_ORDERS],
  "orders of certificates": [DEFAULT_ORDERS_PER_HOUR],
  scrapes: [metricsServerLimits.maximumScrapes, metricsServerLimits.maximumScrapesPerClient],
};

const figuresOf = (cells: readonly string[]): readonly string[] =>
  (cells.join(" ").match(/\d+(?:,\d{3})*(?: [KMG]iB)?/g) ?? []).map((figure) => figure.replaceAll(",", ""));

test("every figure of a share is that of the code, and every share has a test", () => {
  const unchecked = new Set(rows.filter((row) => row.length > 3 && figuresOf(row.slice(1, -1)).length > 0));
  for (const [name, expected] of Object.entries(figures)) {
    const row = rows.find(([resource]) => resource?.startsWith(name)) ?? assert.fail(`there is no row for ${name}`);
    assert.deepEqual(figuresOf(row.slice(1, -1)), expected.map(String), name);
    unchecked.delete(row);
  }
  assert.deepEqual([...unchecked], []);
  for (const row of rows.filter(({ length }) => length > 3)) {
    const paths = [...(row.at(-1) ?? "").matchAll(/\((.*?\.test\.ts)\)/g)].map(([, path = ""]) => new URL(path, page));
    assert.ok(paths.length > 0 && paths.every(existsSync), String(row[0]));
  }
});
