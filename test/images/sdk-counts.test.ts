/** A node counts the requests of servers with the newest instrumentations of Node.js, Python and Go. They run on the host. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { hash } from "node:crypto";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { connect } from "node:http2";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { createOtlpReceiver } from "#api/guest/otlp-receiver.ts";
import { succeeds } from "#base/waiting.ts";
import { bucketOfDuration } from "#model/group/request-counts.ts";
import { CHECK_USER_AGENT } from "#model/network/network.ts";
import { buildInCache } from "#test/support/debian-tree.ts";
import { openMemberInlet } from "#test/support/member-inlet.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { readSpans } from "#test/support/memory-history.ts";

const BUILD = String.raw`
node=$1 servers=$2
mkdir go
cp "$servers/server-node" server.cjs
cp "$servers/server.py" .
cp "$servers/server.go" go
python3 -m pip install --quiet --target python flask opentelemetry-distro opentelemetry-instrumentation-flask \
	opentelemetry-exporter-otlp-proto-http
PATH=$(dirname "$node"):$PATH npm install --silent --ignore-scripts --prefix . express @opentelemetry/api \
	@opentelemetry/auto-instrumentations-node
(cd go && go mod init server && go mod tidy && CGO_ENABLED=0 go build) >&2
`;
const servers = join(import.meta.dirname, "sdk-servers");
const content = Buffer.concat(readdirSync(servers).map((name) => readFileSync(join(servers, name))));
const folder = await buildInCache("sdk-servers", BUILD, [process.execPath, servers, hash("sha256", content)]);

const node = [process.execPath, "--require", "@opentelemetry/auto-instrumentations-node/register", "server.cjs"];
const python = ["python3", "python/bin/opentelemetry-instrument", "python3", "server.py"];
const delta = { OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE: "delta" };
const exponential = { OTEL_EXPORTER_OTLP_METRICS_DEFAULT_HISTOGRAM_AGGREGATION: "base2_exponential_bucket_histogram" };
const cases: readonly [name: string, command: readonly string[], variables?: Record<string, string>][] = [
  ["Node.js", node],
  ["Node.js with deltas in JSON", node, { ...delta, OTEL_EXPORTER_OTLP_PROTOCOL: "http/json" }],
  ["Python", python],
  ["Python with old and new names", python, { OTEL_SEMCONV_STABILITY_OPT_IN: "http/dup" }],
  ["Python with exponential deltas", python, { ...delta, ...exponential }],
  ["Go", ["go/server"]],
  ["Go with exponential histograms", ["go/server"], exponential],
  ["Go with gRPC", ["go/server", "grpc"]],
];

async function askHttp(url: string, name: string): Promise<void> {
  await fetch(`${url}/${name}`, { headers: name === "health" ? { "user-agent": CHECK_USER_AGENT } : {} });
}

async function askGrpc(url: string, name: string): Promise<void> {
  const session = connect(url);
  const path = name === "health" ? "/grpc.health.v1.Health/Check" : `/shop.Shop/${name}`;
  const call = session.request({ ":method": "POST", ":path": path, "content-type": "application/grpc" });
  await buffer(call.end(Buffer.alloc(5))).finally(() => session.close());
}

for (const [title, [program = "", ...args], variables] of cases) {
  test(title, async () => {
    await using member = await openMemberInlet();
    await using cleanup = new AsyncDisposableStack();
    const { inlet, telemetry } = member;
    const receiver = cleanup.use(createOtlpReceiver({ ...telemetry, ...telemetry.guests, inlet }));
    const listener = cleanup.use(createServer((socket) => receiver.accept(socket)).listen(0, "127.0.0.1"));
    await once(listener, "listening");
    const env = {
      PATH: process.env["PATH"],
      PYTHONPATH: "python",
      OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${(listener.address() as AddressInfo).port}`,
      OTEL_EXPORTER_OTLP_PROTOCOL: "http/protobuf",
      OTEL_METRIC_EXPORT_INTERVAL: "500",
      OTEL_METRIC_EXPORT_TIMEOUT: "500",
      OTEL_BSP_SCHEDULE_DELAY: "200",
      // The others would look for the metadata servers of clouds.
      OTEL_NODE_RESOURCE_DETECTORS: "env,process",
      ...variables,
    };
    const child = spawn(program, args, { cwd: folder, env, stdio: ["ignore", "pipe", "inherit"] });
    const exit = once(child, "exit");
    cleanup.defer(async () => {
      child.kill("SIGKILL");
      await exit;
    });
    let output = "";
    child.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
    const port = await waitFor("the server", () => /port (\d+)\n/.exec(output)?.[1]);
    const ask = (name: string) => (args.includes("grpc") ? askGrpc : askHttp)(`http://127.0.0.1:${port}`, name);
    const sources = ["metrics", "spans"] as const;
    const counted = (count: number) =>
      waitFor(`${count} requests`, () => sources.every((source) => member.take(source).requests >= count));

    await ask("ok");
    await counted(1);
    member.skip();
    for (const name of ["health", "health", "ok", "missing", "fail", "fail", "ok", "slow"]) await ask(name);
    await counted(7);
    await ask("fail");
    await counted(8);
    for (const source of sources) {
      const { requests, failures, durations, durationSumMs } = member.take(source);
      assert.deepEqual({ source, requests, failures }, { source, requests: 8, failures: 3 });
      const slow = durations.slice(bucketOfDuration(300), bucketOfDuration(30_000));
      assert.ok(slow.some((count) => count > 0) && durationSumMs > 290, `${source}: ${durations.join()}`);
    }
    const spans = await readSpans(member.history, member.take("spans").failedExample?.traceId ?? "", ["shop"]);
    assert.partialDeepStrictEqual(
      spans.find(({ kind }) => kind === "server"),
      { status: { code: "error" }, resource: { attributes: { "service.name": "web" } } },
    );
    if (program !== "python3") return;
    const hanging = Promise.all([ask("hang"), ask("hang")].map(succeeds));
    await Promise.race([hanging, waitFor("the requests that hang", () => member.take("metrics").waiting === 2)]);
  });
}
