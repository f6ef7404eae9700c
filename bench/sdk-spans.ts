/**
 * Records what the history gets from a small shop: the spans of the edge, of Express with the newest SDK for Node.js, and of
 * Flask and SQLite with that for Python. Each request has another ID, client and browser, and one in a hundred fails.
 */
import { spawn } from "node:child_process";
import { hash, randomBytes, randomInt, randomUUID } from "node:crypto";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { createOtlpReceiver } from "#api/guest/otlp-receiver.ts";
import { CHECK_USER_AGENT } from "#model/network/network.ts";
import type { EdgeSpan } from "#telemetry/guest-port.ts";
import { readSpanHeads } from "#telemetry/guest/read-spans.ts";
import type { SpansOfVm } from "#telemetry/span-keeper.ts";
import { buildInCache } from "#test/support/debian-tree.ts";
import { openMemberInlet } from "#test/support/member-inlet.ts";
import { waitFor } from "#test/support/wait-for.ts";

const BUILD = String.raw`
node=$1 shop=$2
cp "$shop/front" front.cjs
cp "$shop/prices.py" .
python3 -m pip install --quiet --no-compile --target python flask opentelemetry-distro \
	opentelemetry-instrumentation-flask opentelemetry-instrumentation-sqlite3 opentelemetry-exporter-otlp-proto-http
PATH=$(dirname "$node"):$PATH npm install --silent --ignore-scripts --prefix . express @opentelemetry/api \
	@opentelemetry/auto-instrumentations-node
`;
/** They are more than one block has, so no block has a request twice, which would compress too well. */
const REQUESTS = 1000;
const CHECKS = 100;
const REQUESTS_PER_BATCH = 50;
const PATHS = [
  ["GET", "/products/ID", "shop"],
  ["POST", "/carts/ID/items", "shop"],
  ["GET", "/orders/ID", "account"],
] as const;

export async function recordSdkSpans(): Promise<SpansOfVm[]> {
  const shop = join(import.meta.dirname, "sdk-shop");
  const content = Buffer.concat(readdirSync(shop).map((name) => readFileSync(join(shop, name))));
  const folder = await buildInCache("sdk-shop", BUILD, [process.execPath, shop, hash("sha256", content)]);
  await using cleanup = new AsyncDisposableStack();
  const recorded: SpansOfVm[] = [];

  async function start(name: string, [program = "", ...args]: readonly string[]) {
    const vm = {
      vmId: randomUUID(),
      vmName: `${name}-v7-3f9a1`,
      project: "shop",
      owner: { kind: "group", name, version: 7 },
    };
    const { inlet, telemetry } = cleanup.use(await openMemberInlet(vm));
    telemetry.keepSpansIn({
      keepSpan: () => undefined,
      keepOfVm: (spans) => recorded.push({ ...spans, vm, exampleIds: [] }),
    });
    const receiver = cleanup.use(createOtlpReceiver({ ...telemetry, ...telemetry.guests, inlet }));
    const listener = cleanup.use(createServer((socket) => receiver.accept(socket)).listen(0, "127.0.0.1"));
    await once(listener, "listening");
    const env = {
      PATH: process.env["PATH"],
      PYTHONPATH: "python",
      OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${(listener.address() as AddressInfo).port}`,
      OTEL_EXPORTER_OTLP_PROTOCOL: "http/protobuf",
      OTEL_METRICS_EXPORTER: "none",
      OTEL_LOGS_EXPORTER: "none",
      OTEL_BSP_SCHEDULE_DELAY: "500",
      // The others would look for the metadata servers of clouds.
      OTEL_NODE_RESOURCE_DETECTORS: "env,process",
    };
    const child = spawn(program, args, { cwd: folder, env, stdio: ["ignore", "pipe", "inherit"] });
    const exit = once(child, "exit");
    cleanup.defer(async () => {
      child.kill("SIGKILL");
      await exit;
    });
    let output = "";
    child.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
    return { vm, telemetry, port: await waitFor(name, () => /port (\d+)\n/.exec(output)?.[1]) };
  }

  const prices = await start("prices", ["python3", "python/bin/opentelemetry-instrument", "python3", "prices.py"]);
  const instrumented = [process.execPath, "--require", "@opentelemetry/auto-instrumentations-node/register"];
  const front = await start("front", [...instrumented, "front.cjs", prices.port]);
  const ofEdge: EdgeSpan[] = [];
  for (let index = 1; index <= REQUESTS; index++) {
    ofEdge.push(await sendRequest(front.port, index));
    if (index % REQUESTS_PER_BATCH === 0) front.telemetry.guests.recordEdgeSpans(front.vm, ofEdge.splice(0));
    if (index % (REQUESTS / CHECKS) !== 0) continue;
    for (const { port } of [front, prices])
      await fetch(`http://127.0.0.1:${port}/health`, { headers: { "user-agent": CHECK_USER_AGENT } });
  }
  const checks = () =>
    recorded
      .flatMap(({ request }) => [...readSpanHeads(Buffer.from(request.bytes))])
      .filter(({ name }) => name === "GET /health");
  await waitFor("the last spans", () => checks().length === 2 * CHECKS);
  return recorded;
}

async function sendRequest(port: string, index: number): Promise<EdgeSpan> {
  const [method, pattern, route] = PATHS[index % PATHS.length] ?? PATHS[0];
  const path = pattern.replace("ID", String(randomInt(10_000) * 100 + (index % 100)));
  const context = { traceId: randomBytes(16).toString("hex"), spanId: randomBytes(8).toString("hex"), sampled: true };
  const client = `198.18.${randomInt(256)}.${randomInt(256)}`;
  const headers = {
    traceparent: `00-${context.traceId}-${context.spanId}-01`,
    "x-forwarded-for": client,
    "user-agent": `Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/${randomInt(120, 150)}.0.0.0 Safari/537.36`,
  };
  const now = (): number => performance.timeOrigin + performance.now();
  const startTimeMs = now();
  const answer = await fetch(`http://127.0.0.1:${port}${path}`, { method, headers });
  await answer.arrayBuffer();
  const attributes = {
    "http.request.method": method,
    "http.route": "/",
    "http.response.status_code": answer.status,
    "url.scheme": "https",
    "url.path": path,
    "server.address": `${route}.example.com`,
    "server.port": 443,
    "client.address": client,
    "network.protocol.version": "2",
    "blixard.edge.request.result": answer.ok ? "answered" : "failed",
    "blixard.route.name": route,
    "blixard.node.id": "node-1",
    "blixard.project.name": "shop",
    "blixard.service.name": "front",
  } as const;
  const failure = answer.ok ? undefined : "the VM answered with a server error";
  return { context, name: `${method} /`, startTimeMs, endTimeMs: now(), failure, attributes, caller: undefined };
}
