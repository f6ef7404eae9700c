/**
 * Runs the configurations of docs/how-to/opentelemetry.md unchanged, with their host names, ports and paths. The node,
 * the Collector and Prometheus are real. Receivers in this process stand for Jaeger, X-Ray and `collector.example`.
 * `test/docs/opentelemetry-page.ts` names the tests that run the page's other configurations.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, writeFile } from "node:fs/promises";
import type { IncomingMessage } from "node:http";
import { get, type RequestOptions } from "node:https";
import { join } from "node:path";
import { text as readText } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { pageBlocks, quickSetupTables } from "#test/docs/opentelemetry-page.ts";
import { callPlain } from "#test/support/http-calls.ts";
import { type OtlpReceiver, type OtlpReceiverOptions, startOtlpReceiver } from "#test/support/otlp-receiver.ts";
import { createPrometheusApi } from "#test/support/prometheus-api.ts";
import { scrapePage } from "#test/support/scrape-page.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { makeCertificate } from "#test/support/web-certificates.ts";
import { startXRayDouble } from "#test/support/xray-double.ts";
import { askDoctorOf, assertHealthy } from "./support/ask-doctor.ts";
import { backendPath } from "./support/backends.ts";
import { StackNetwork, type StackProcess } from "./support/stack-network.ts";
import { startService } from "./support/stack.ts";

type Environment = Readonly<Record<string, string>>;

const NODE = "blixard-node";
const RUNNING_VMS = 'blixard_vm_count{blixard_vm_state="running"}';
/** For blocks that name no destination themselves. */
const TO_RECEIVER = '[observability.tracing]\notlp_endpoint = "http://collector.example:4317"\n';
const prometheus = createPrometheusApi("http://prometheus:9090");

let network: StackNetwork;
let ownAddress: string;
/** It appears as /etc/blixard. */
let nodeFilesDir: string;

before(async () => {
  network = await StackNetwork.create();
  for (const service of [NODE, "otel-collector", "prometheus"]) await network.add(service);
  ownAddress = await network.nameOwnAddress(["jaeger", "collector.example"]);
  nodeFilesDir = join(network.directory, "etc");
  await mkdir(nodeFilesDir);
  await network.mount(nodeFilesDir, "/etc/blixard");
});

after(() => network[Symbol.asyncDispose]());

test("the Collector passes traces to Jaeger and metrics to Prometheus, where the doctor finds its own", async () => {
  await using jaeger = await startReceiver();
  await using _prometheus = await startPrometheus("");
  await using _collector = await startCollector([pageBlocks.collector]);
  await using node = await startNode(pageBlocks.pushingNode + pageBlocks.doctor);
  await createVm(node);
  await traceOfVmArrives(jaeger);
  assert.equal((await runningVmArrives()).length, 1);
  assert.match(await (await fetch("http://otel-collector:8889/metrics")).text(), /^blixard_vm_count\{/m);

  const doctor = await askDoctorOf(node);
  assert.equal(doctor.exitCode, 0, doctor.text);
  const readBack = doctor.checks.find(({ step, signal }) => step === "read_back" && signal === "metrics");
  assert.match(readBack?.message ?? "", /^Prometheus has it/, doctor.text);
});

test("with its second file, the Collector scrapes the node, which pushes no metrics", async () => {
  await using jaeger = await startReceiver();
  await using _prometheus = await startPrometheus("");
  await using node = await startNode(pageBlocks.scrapedNode);
  await using _collector = await startCollector([pageBlocks.collector, pageBlocks.scrapingCollector]);
  await createVm(node);
  await traceOfVmArrives(jaeger);
  assert.equal((await runningVmArrives()).length, 1);
  await waitFor("the result of a scrape", async () => (await prometheus.query("up == 1")).length === 1);

  const states = (await scrapePage(`http://${NODE}:9090/metrics`)).match(/^blixard_telemetry_destination_state.*/gm);
  assert.match(String(states), /signal="traces"/);
  assert.doesNotMatch(String(states), /signal="metrics"/);
});

test("the Collector's exporter for X-Ray delivers a VM's trace, which can be found by the VM's name", async () => {
  await using xRay = await startXRayDouble({ timeInTraceId: false }, { host: ownAddress });
  const credentials = { AWS_ACCESS_KEY_ID: "test", AWS_SECRET_ACCESS_KEY: "test", AWS_EC2_METADATA_DISABLED: "true" };
  const toDouble = `exporters: { awsxray: { endpoint: "${xRay.endpoint}" } }`;
  await using _collector = await startCollector([pageBlocks.xRayCollector, toDouble], credentials);
  await using node = await startNode(pageBlocks.pushingNode);
  await createVm(node);
  await waitFor("the command, and a segment with the VM's name, in one trace", () => {
    const command = xRay.segments.find(({ name }) => name === "blixard vm create");
    const trace = xRay.segments.filter(({ trace_id }) => trace_id === command?.trace_id);
    return trace.some(({ annotations }) => annotations?.["blixard.vm.name"] === "web");
  });
  assert.deepEqual(xRay.refusals, []);
});

test("Prometheus finds the node through its list, and scrapes it", async () => {
  await using node = await startNode(quickSetupTables.metricsServer);
  await using _prometheus = await startPrometheus(pageBlocks.prometheus);
  await createVm(node);
  const [series] = await runningVmArrives();
  assert.equal(series?.metric["job"], "blixard/blixard");
});

test("the protected page needs both a client certificate and the token", async () => {
  const authority = await makeCertificate();
  const server = await makeCertificate({ names: [NODE], issuer: authority });
  const scraper = await makeCertificate({ names: ["prometheus"], issuer: authority, purpose: "clientAuth" });
  await writeFile(join(nodeFilesDir, "metrics.pem"), server.pem);
  await writeFile(join(nodeFilesDir, "metrics-key.pem"), server.keyPem);
  await writeFile(join(nodeFilesDir, "scrapers.pem"), authority.pem);
  await using _node = await startNode(pageBlocks.protectedPage, { SCRAPE_TOKEN: "the-right-token" });

  const scrape = async (token: string, options: RequestOptions): Promise<string> => {
    const headers = { authorization: `Bearer ${token}` };
    const request = get(`https://${NODE}:9090/metrics`, { ca: authority.pem, agent: false, headers, ...options });
    const [response] = (await once(request, "response")) as [IncomingMessage];
    return `${response.statusCode}\n${await readText(response)}`;
  };
  const certificate = { cert: scraper.pem, key: scraper.keyPem };
  assert.match(await scrape("the-right-token", certificate), /^200\n[^]*\nblixard_node_/);
  assert.match(await scrape("a-wrong-token", certificate), /^401\n/);
  assert.match(await scrape("the-right-token", {}), /^40[13]\n/);
});

test("all signals reach a receiver with a private authority, and have the headers", async () => {
  const authority = await makeCertificate();
  const { pem, keyPem } = await makeCertificate({ names: ["collector.example"], issuer: authority });
  await writeFile(join(nodeFilesDir, "collector-ca.pem"), authority.pem);
  await using receiver = await startReceiver({ tls: { certificate: pem, key: keyPem } });
  await using node = await startNode(pageBlocks.credentials, { COLLECTOR_API_KEY: "the-key" });
  await allSignalsArrive(receiver);
  for (const { headers } of receiver.requests) {
    assert.deepEqual([headers["x-scope-orgid"], headers["api-key"]], ["team-a", "the-key"]);
  }
  assertHealthy(await askDoctorOf(node));
});

test("the spool has its limit, and metrics from the time of an outage arrive afterwards", async () => {
  await using node = await startNode(`${pageBlocks.spool}${TO_RECEIVER}${quickSetupTables.metricsServer}`);
  await createVm(node);
  const spooledMetrics = /^blixard_telemetry_spool_item_count\{.*signal="metrics".*\} [1-9]/m;
  const page = await waitFor("metrics in the spool", async () => {
    const text = await scrapePage(`http://${NODE}:9090/metrics`);
    return spooledMetrics.test(text) && text;
  });
  assert.match(page, new RegExp(`^blixard_telemetry_spool_limit_bytes\\{.*\\} ${2 ** 30}$`, "m"));

  const backUnixNano = BigInt(Date.now()) * 1_000_000n;
  await using receiver = await startReceiver();
  await traceOfVmArrives(receiver);
  await receiver.waitFor(({ points }) => points.some(({ timeUnixNano }) => timeUnixNano < backUnixNano));
});

test("OpenTelemetry's variables choose the destination, the protocol and the resource", async () => {
  const script = `${pageBlocks.variables}env`;
  const exported = execFileSync("sh", ["-c", script], { env: {}, encoding: "utf8" }).matchAll(/^(OTEL_\w+)=(.*)$/gm);
  await using receiver = await startReceiver();
  await using _node = await startNode(
    "",
    Object.fromEntries(exported.map(([, name = "", value = ""]) => [name, value])),
  );
  await allSignalsArrive(receiver);
  for (const { transport, encoding } of receiver.requests) assert.equal(`${transport}/${encoding}`, "http/protobuf");
  for (const { resource } of [...receiver.spans, ...receiver.points, ...receiver.logs]) {
    assert.deepEqual([resource["service.name"], resource["deployment.environment.name"]], ["edge", "staging"]);
  }
});

test("OpenTelemetry's file sends traces to two destinations, and metrics to one, as deltas", async () => {
  await using jaeger = await startReceiver({ httpPort: 0 });
  await using other = await startReceiver({ grpcPort: 0 });
  await using node = await startNode("", { OTEL_CONFIG_FILE: await save(pageBlocks.declarativeFile) });
  await createVm(node);
  await traceOfVmArrives(jaeger);
  await traceOfVmArrives(other);
  await other.waitFor(({ points }) => points.some(({ monotonic }) => monotonic));
  assert.ok(other.points.every(({ monotonic, temporality }) => !monotonic || temporality === "delta"));
  assert.deepEqual(new Set(jaeger.requests.map(({ signal }) => signal)), new Set(["traces"]));
});

test("a call with a B3 header continues its trace, and only the chosen baggage becomes an attribute", async () => {
  await using receiver = await startReceiver();
  await using node = await startNode(pageBlocks.baggage + TO_RECEIVER);
  const traceId = "4bf92f3577b34da6a3ce929d0e0e4736";
  const headers = { b3: `${traceId}-00f067aa0ba902b7-1`, baggage: "tenant=acme,team.name=web,password=secret" };
  const { api } = await node.endpoints();
  assert.equal((await callPlain(api.unix, { method: "blixard.v1.VmService/ListVms", headers })).status, 200);
  const findCall = () => receiver.spans.find((span) => span.traceId === traceId && span.name.endsWith("ListVms"));
  const { attributes } = await waitFor("the span of the call", findCall);
  assert.deepEqual(
    Object.entries(attributes).filter(([key]) => key.startsWith("baggage.")),
    [["baggage.tenant", "acme"]],
  );
});

test("the log is JSON, with the fields of the example", async () => {
  await using node = await startNode(pageBlocks.logging);
  await createVm(node);
  const example = JSON.parse(pageBlocks.logRecord) as Record<string, string>;
  const readRecords = () =>
    (node.output.match(/^\{.*\}$/gm) ?? []).map((line) => JSON.parse(line) as Record<string, string>);
  const isLikeExample = (record: Record<string, string>): boolean =>
    ["event_name", "blixard.vm.name", "blixard.vm.state"].every((key) => record[key] === example[key]);
  const record = await waitFor("the record of the running VM", () => readRecords().find(isLikeExample));
  assert.deepEqual(
    Object.keys(example).filter((key) => !(key in record)),
    [],
  );
});

/** Nothing is added to the node's file, so the variables select simulated guests. */
async function startNode(toml: string, variables: Environment = {}): Promise<TestNode> {
  const environment = { BLIXARD_RUNTIME__DRIVER: "simulated", ...variables };
  return TestNode.start({ toml, environment, prefix: await network.enter(NODE) });
}

function startReceiver(options: OtlpReceiverOptions = {}): Promise<OtlpReceiver> {
  return startOtlpReceiver({ host: ownAddress, grpcPort: 4317, httpPort: 4318, ...options });
}

async function startCollector(configurations: readonly string[], environment: Environment = {}): Promise<StackProcess> {
  const args = await Promise.all(configurations.map(async (text) => `--config=${await save(text)}`));
  const collector = await network.spawn("otel-collector", backendPath("collector"), args, { environment });
  await waitFor("the Collector", () => {
    assert.ok(!collector.hasEnded, collector.output);
    return collector.output.includes("Everything is ready");
  });
  return collector;
}

async function startPrometheus(configuration: string): Promise<StackProcess> {
  const file = await save(configuration);
  return startService(network, {
    service: "prometheus",
    path: backendPath("prometheus"),
    args: [`--config.file=${file}`, `--storage.tsdb.path=${file}.data`, "--web.enable-remote-write-receiver"],
    readyUrl: `${prometheus.url}/-/ready`,
  });
}

/** Returns the path of a new file with this text. */
async function save(text: string): Promise<string> {
  const file = join(await mkdtemp(join(network.directory, "file-")), "configuration.yaml");
  await writeFile(file, text);
  return file;
}

async function createVm(node: TestNode): Promise<void> {
  await node.importDisk("demo");
  await node.json(["vm", "create", "web", "--image", "demo", "--wait"]);
}

function allSignalsArrive(receiver: OtlpReceiver): Promise<void> {
  return receiver.waitFor(({ spans, points, logs }) => spans.length > 0 && points.length > 0 && logs.length > 0);
}

/** Waits for the command's span, and for a span of the node in the same trace. */
function traceOfVmArrives(receiver: OtlpReceiver): Promise<void> {
  return receiver.waitFor(({ spans }) => {
    const command = spans.find(({ name }) => name === "blixard vm create");
    return spans.some(({ traceId, name }) => traceId === command?.traceId && name === "vm.start");
  });
}

/** The series in Prometheus that count the one running VM. */
function runningVmArrives(): ReturnType<typeof prometheus.query> {
  return waitFor("the running VM in Prometheus", async () => {
    const series = await prometheus.query(`${RUNNING_VMS} == 1`);
    return series.length > 0 && series;
  });
}
