/**
 * The newest SDKs of Python, Node.js and Go, unmodified, in a real guest without a network. The
 * second test uses the real Collector, Jaeger and Prometheus.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { backendPath } from "#test/stack/support/backends.ts";
import { startCollector, startJaeger, startPrometheusServer } from "#test/stack/support/loopback-backends.ts";
import { startOtlpReceiver } from "#test/support/otlp-receiver.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { buildSdkImage } from "./sdk-image.ts";

const commands = {
  python: "python3 shop.py",
  nodejs: "node shop.cjs",
  go: "shop",
} as const;
const languages = Object.keys(commands);

interface TraceReply {
  readonly traceId: string;
  readonly spans: readonly { readonly name: string; readonly service: string }[];
}

/** Go's program runs at the boot, too. Resolves with the trace of each command, and of the boot. */
async function runPrograms(context: TestContext, endpoint: string) {
  const { source, versions } = await buildSdkImage();
  context.diagnostic(versions);
  const node = await TestNode.start({ environment: { OTEL_EXPORTER_OTLP_ENDPOINT: endpoint } });
  context.after(() => node[Symbol.asyncDispose]());
  await node.json(["image", "import", "sdks", source]);
  const settings = ["--image", "sdks", "--memory", "512MiB", "--network", "none", "--env", "OTEL_SERVICE_NAME=boot"];
  const program = ["--", "sh", "-c", "shop && exec sleep infinity"];
  const created = await node.cli(["vm", "create", "app", ...settings, "--wait", ...program]);
  assert.equal(created.exitCode, 0, created.stderr);
  const traceOf = (...options: string[]) => node.json<TraceReply>(["vm", "trace", "app", ...options]);
  const traces = new Map<string, TraceReply>();
  for (const [index, [language, command]] of Object.entries(commands).entries()) {
    const traceId = `${index + 1}`.repeat(32);
    const line = ["vm", "exec", "app", "--env", `OTEL_SERVICE_NAME=${language}`, "--", ...command.split(" ")];
    const result = await node.cli(line, { environment: { TRACEPARENT: `00-${traceId}-${"a".repeat(16)}-01` } });
    assert.deepEqual(result, { exitCode: 0, stdout: "", stderr: "" }, language);
    traces.set(language, await traceOf("--id", traceId));
  }
  return traces.set("boot", await traceOf());
}

test("each SDK joins the trace of its command, or is linked to it", async (context) => {
  await using receiver = await startOtlpReceiver();
  const traces = await runPrograms(context, receiver.grpcEndpoint);
  const ofPrograms = <T extends { readonly resource: Record<string, unknown> }>(items: readonly T[], name: string) =>
    items.filter(({ resource }) => resource["service.name"] === name && resource["blixard.vm.name"] === "app");
  await receiver.waitFor(({ spans, points }) =>
    languages.every((name) => ofPrograms(spans, name).length === 2 && ofPrograms(points, name).length > 0),
  );
  for (const language of languages) {
    const { traceId, spans = [] } = traces.get(language) ?? {};
    assert.deepEqual(
      spans.filter(({ service }) => service === language).map(({ name }) => name),
      ["joined", "alone"],
    );
    const [joined, alone] = ofPrograms(receiver.spans, language);
    assert.deepEqual([joined?.traceId, joined?.resource["telemetry.sdk.language"]], [traceId, language]);
    const links = alone?.message.links.map((link) => Buffer.from(link.traceId).toString("hex"));
    assert.deepEqual([links?.at(-1), alone?.attributes], [traceId, { "exported_blixard.vm.name": "forged" }]);
    assert.equal(ofPrograms(receiver.points, language).find(({ name }) => name === "shop.orders")?.value, 3);
  }
  assert.ok(traces.get("boot")?.spans.some(({ name, service }) => name === "joined" && service === "boot"));
  await receiver.waitFor(({ logs }) =>
    ["python", "nodejs"].every((name) => ofPrograms(logs, name)[0]?.body === "ordered"),
  );
});

test("Jaeger has one trace from each command into its program, and Prometheus has their series", async (context) => {
  const jaeger = await startJaeger(context, backendPath("jaeger"));
  const prometheus = await startPrometheusServer(context, backendPath("prometheus3"));
  const collector = await startCollector(context, backendPath("collector"), {
    exporters: {
      otlphttp: { endpoint: jaeger.http },
      prometheusremotewrite: { endpoint: `${prometheus.url}/api/v1/write` },
    },
    pipelines: {
      traces: { receivers: ["otlp"], exporters: ["otlphttp"] },
      metrics: { receivers: ["otlp"], exporters: ["prometheusremotewrite"] },
    },
  });
  const traces = await runPrograms(context, collector.grpc);
  for (const [service, { traceId }] of traces) {
    const wanted = ["blixard-cli", "blixard", service];
    await waitFor(`the trace of ${service} in Jaeger`, async () => {
      const services = (await jaeger.trace(traceId))?.map(({ resource }) => resource["service.name"]);
      return wanted.every((name) => services?.includes(name));
    });
  }
  const query = 'shop_orders_total * on (job, instance) target_info{blixard_vm_name="app"}';
  const series = await waitFor("the counters", async () => {
    const found = await prometheus.query(query);
    return found.length === traces.size && found;
  });
  assert.deepEqual(series.map(({ metric, value }) => `${metric["job"]} ${value[1]}`).toSorted(), [
    "boot 3",
    "go 3",
    "nodejs 3",
    "python 3",
  ]);
  await waitFor("the guest's memory", async () => (await prometheus.query("system_memory_limit_bytes")).length > 0);
});

test("with the handlers of the guide, the last spans arrive when the VM stops", async () => {
  const guide = readFileSync(join(import.meta.dirname, "../../docs/how-to/application-telemetry.md"), "utf8");
  const handlerOf = (sdk: string) => new RegExp(`^\\| ${sdk} \\|.*?\`([^\`]*SIGTERM[^\`]*)\``, "m").exec(guide)?.[1];
  const python = `import shop, signal, sys, time; ${handlerOf("Python")}; print("waits", flush=True); time.sleep(3600)`;
  const nodejs = [
    'const sdk = new (require("@opentelemetry/sdk-node").NodeSDK)(); sdk.start()',
    'require("@opentelemetry/api").trace.getTracer("shop").startSpan("alone").end()',
    'const server = require("http").createServer().listen(80, () => console.log("waits"))',
    handlerOf("Node.js, `NodeSDK`"),
  ].join("; ");
  await using receiver = await startOtlpReceiver();
  await using node = await TestNode.start({ environment: { OTEL_EXPORTER_OTLP_ENDPOINT: receiver.grpcEndpoint } });
  await node.json(["image", "import", "sdks", (await buildSdkImage()).source]);
  for (const [vm, program] of Object.entries({ python: ["python3", "-c", python], nodejs: ["node", "-e", nodejs] })) {
    const settings = ["--image", "sdks", "--memory", "512MiB", "--env", "OTEL_BSP_SCHEDULE_DELAY=3600000"];
    const created = await node.cli(["vm", "create", vm, ...settings, "--wait", "--", ...program]);
    assert.equal(created.exitCode, 0, created.stderr);
    const log = async () => (await node.cli(["vm", "logs", vm])).stdout;
    const hasSpan = () => receiver.spans.some(({ name, resource }) => name === "alone" && resource["host.name"] === vm);
    await waitFor("the program", async () => /^waits/m.test(await log()));
    assert.ok(!hasSpan());
    await node.json(["vm", "stop", vm, "--wait"]);
    assert.match(await log(), /the program ended with exit code 0/);
    await receiver.waitFor(hasSpan);
  }
});
