/** Measures for `route-cpu.ts`, in its own network. This process is the daemon. It prints its blocks as JSON. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { findTool, toolEnvironment } from "#process/find-tool.ts";
import { createTelemetry } from "#telemetry/create-telemetry.ts";
import { labTools } from "#test/support/network-lab.ts";
import { createProxyScene } from "#test/support/proxy-scene.ts";
import { get, HTTP_PORT, HTTPS_PORT } from "#test/support/proxy-traffic.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { readCpuSeconds } from "./process-usage.ts";
import { startSubject } from "./subject.ts";

/** The CPU times of one request. */
export interface RouteBlock {
  readonly scheme: string;
  readonly aloneUs: number;
  readonly rulesUs: number;
  readonly proxyUs: number;
  readonly daemonUs: number;
}

const [BLOCKS, WARM_UP_BLOCKS, REQUESTS] = [15, 10, 10_000];
const SAMPLING_RATIO = 0.01;
const [VM_PORT, OTLP_PORT] = [3004, 4318];
const ports = {
  http: { ours: HTTP_PORT, alone: 9080, rules: 7080 },
  https: { ours: HTTPS_PORT, alone: 9443, rules: 7443 },
};

const destinations = [{ endpoint: `http://127.0.0.1:${OTLP_PORT}`, protocol: "http/protobuf" as const }];
const telemetry = createTelemetry({
  resource: { serviceName: "blixard", serviceVersion: "1", clusterName: "a", clusterId: "a", nodeId: "node-1" },
  tracing: { enabled: true, samplingRatio: 0, destinations },
  metrics: { enabled: true, runtimeMetrics: false, destinations },
  logging: { level: "error", format: "json", colour: false, destinations: [] },
});
await telemetry.guests.routes.setProjects([]);
let spanCount = 0;
await using scene = await createProxyScene(
  { threadCount: 1 },
  {},
  {
    telemetry,
    recordSpans(vm, spans) {
      spanCount += spans.length;
      return telemetry.guests.recordEdgeSpans(vm, spans);
    },
  },
);

/** It finds the proxy's maps and certificates. */
async function startHaproxy(name: string, configuration: string) {
  const [path, tool] = [join(scene.runDir, `${name}.cfg`), findTool("haproxy", labTools)];
  await writeFile(path, `${configuration}\n`);
  return spawn(tool, ["-db", "-C", scene.newest().dir, "-f", path], {
    env: toolEnvironment(tool, labTools),
    stdio: ["ignore", "ignore", "inherit"],
  });
}

// Records are as long as they are with real IDs.
const serviceId = crypto.randomUUID();
const route = { targetPort: VM_PORT, samplingRatio: SAMPLING_RATIO };
const { issued } = await scene.setCertificate("shop");
scene.setService(serviceId);
scene.setRoute("http", serviceId, route);
scene.setRoute("https", serviceId, { ...route, certificateId: "shop" });
const { address } = await scene.addVm(crypto.randomUUID(), serviceId);
await scene.apply();
await writeFile(join(scene.runDir, "shop.pem"), issued.chainPem + issued.keyPem);
const timeouts = ["client", "server", "connect"].map((side) => `timeout ${side} 10m`);
const head = ["global", "nbthread 1", "maxconn 1000", "defaults", "mode http", ...timeouts].join("\n");
using _servers = await startHaproxy(
  "servers",
  `${head}
  frontend vm
    bind ${address}:${VM_PORT}
    http-request return content-type text/plain string hello
  frontend collector
    bind 127.0.0.1:${OTLP_PORT}
    option http-buffer-request
    http-request return status 200`,
);
using alone = await startHaproxy(
  "alone",
  `${head}
  frontend edge
    bind 127.0.0.1:${ports.http.alone}
    bind 127.0.0.1:${ports.https.alone} ssl crt ${scene.runDir}/shop.pem
    option forwardfor
    use_backend web if { req.hdr(host) -i http.test https.test }
  backend web
    server vm ${address}:${VM_PORT}`,
);
const ofJail = /^ *(stats socket|uid|gid) .*| namespace host transparent/gm;
const ofTelemetry = /^ *(log|error-log|http-request .*(sampl|traceparent|gpc0|table projects$)).*/gm;
using rules = await startHaproxy(
  "rules",
  (await readFile(join(scene.newest().dir, "haproxy.cfg"), "utf8"))
    .replaceAll(ofJail, "")
    .replaceAll(ofTelemetry, "")
    .replaceAll(`:${HTTP_PORT}`, `:${ports.http.rules}`)
    .replaceAll(`:${HTTPS_PORT}`, `:${ports.https.rules}`),
);
for (const port of Object.values(ports.http)) {
  await waitFor("HAProxy", async () => (await get(`http://http.test:${port}/`)) === "hello");
}
using client = (await startSubject("route-client.ts", "")).subject;

let sent = 1;
const counted = async (): Promise<number> =>
  (await scene.traffic.readTraffic(serviceId, 3_600_000))?.points.reduce((sum, { answered }) => sum + answered, 0) ?? 0;

async function measure(scheme: keyof typeof ports): Promise<RouteBlock> {
  const pids = [alone.pid ?? 0, rules.pid ?? 0, scene.newest().identity.pid];
  const before = await Promise.all(pids.map(readCpuSeconds));
  const start = process.cpuUsage();
  await client.ask(`${scheme} ${ports[scheme].ours} ${REQUESTS}`);
  // Meanwhile, the daemon reads the last records, and exports them.
  await client.ask(`${scheme} ${ports[scheme].alone} ${REQUESTS}`);
  await client.ask(`${scheme} ${ports[scheme].rules} ${REQUESTS}`);
  const { user, system } = process.cpuUsage(start);
  const after = await Promise.all(pids.map(readCpuSeconds));
  const [aloneUs = 0, rulesUs = 0, proxyUs = 0] = after.map(
    (seconds, index) => ((seconds - (before[index] ?? 0)) * 1e6) / REQUESTS,
  );
  sent += REQUESTS;
  return { scheme, aloneUs, rulesUs, proxyUs, daemonUs: (user + system) / REQUESTS };
}

const blocks: RouteBlock[] = [];
for (let block = -WARM_UP_BLOCKS; block < BLOCKS; block++) {
  const pair = [await measure("http"), await measure("https")];
  if (block >= 0) blocks.push(...pair);
}
await waitFor("the count of every request", async () => (await counted()) === sent);
assert.ok(spanCount > 0.8 * SAMPLING_RATIO * sent, `only ${spanCount} of ${sent} requests were sampled`);
await telemetry.shutdown(1000);
process.stdout.write(JSON.stringify(blocks));
