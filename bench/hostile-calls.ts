/**
 * Sends the most expensive calls that a caller can make: the longest texts in every field, the largest user data,
 * traces and lists. None may block its event loop for long, because other callers and heartbeats would wait.
 */
import { readFile } from "node:fs/promises";
import { create, type DescField, type DescMessage, type DescMethod, ScalarType, toBinary } from "@bufbuild/protobuf";
import { apiServices } from "#api/api-services.ts";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { MAXIMUM_USER_DATA_BYTES } from "#model/vm/cloud-init.ts";
import { TestNode } from "#test/support/test-node.ts";
import { createLoopWatch } from "./loop-watch.ts";
import type { BenchmarkRow } from "./report.ts";
import { inParallel } from "./stored-cluster.ts";

/** Users may call these. The others are for nodes. */
const services = apiServices
  .map(({ descriptor }) => descriptor)
  .filter(({ typeName }) => typeName.startsWith("blixard.v1."));
const VMS = 1000;
const TEXT_BYTES = 1_000_000;
/** Some regular expressions are slow if a text almost matches. */
const PATTERNS = ["a", " ", "a-1="];

export async function benchHostileCalls(): Promise<BenchmarkRow[]> {
  using loop = createLoopWatch();
  await using node = await TestNode.start({
    toml:
      `[node]\nid = "bench"\nbind = "127.0.0.1:0"\nmax_vms = 2000\n[runtime]\ndriver = "simulated"\n` +
      `[observability.metrics.http_server]\nenabled = true\nbind = "127.0.0.1:0"\n`,
    environment: loop.environment,
  });
  await node.importDisk("tiny");
  const call = await createCaller(node);
  const rows: BenchmarkRow[] = [];
  const measure = async (what: string, work: () => Promise<unknown>): Promise<void> =>
    void rows.push((await loop.measure(what, work)).row);

  // Compiles what all calls need.
  for (let index = 0; index < 20; index++) await call.json(VmService.method.getVm, { vm: `none-${index}` });

  await measure("user data of 64 KiB", async () => {
    for (const form of ["a: b\n", "- 1\n", "[", "&a "]) {
      const userData = `#cloud-config\n${form.repeat(MAXIMUM_USER_DATA_BYTES / form.length - 8)}`;
      await call.json(VmService.method.createVm, { name: "web", spec: { image: "tiny", userData } });
    }
  });
  await measure("a trace with the largest spans", async () => {
    const traceId = "0af7651916cd43dd8448eb211c80319c";
    for (let request = 0; request < 12; request++) {
      const spans = Array.from({ length: 60 }, (_, index) => largeSpan(traceId, request * 100 + index + 1));
      await call.binary(TelemetryService.method.recordSpans, { spans });
    }
    await call.json(TelemetryService.method.getTrace, { traceId });
  });
  const labels = Object.fromEntries(Array.from({ length: 64 }, (_, index) => [`key-${index}`, "v".repeat(63)]));
  await measure(`${VMS} VMs with 64 labels are created`, () =>
    inParallel(
      Array.from({ length: VMS }, (_, index) => index),
      (index) => call.json(VmService.method.createVm, { name: `vm-${index}`, spec: { image: "tiny", labels } }),
    ),
  );
  await measure("they are listed and selected", async () => {
    await call.json(VmService.method.listVms, {});
    await call.json(VmService.method.listVms, { filter: { labels } });
    await call.json(TelemetryService.method.getCardinality, {});
  });
  await measure("their metrics are scraped", async () => {
    const { metrics } = await node.endpoints();
    for (let scrape = 0; scrape < 3; scrape++) await (await fetch(metrics)).text();
  });
  await measure("texts of 1 MB in every field", async () => {
    for (const method of services.flatMap((service) => service.methods)) {
      if (method.methodKind !== "unary") continue;
      for (const fill of textFieldsOf(method.input)) {
        for (const pattern of PATTERNS) {
          await call.binary(method, fill(pattern.repeat(TEXT_BYTES / pattern.length)));
        }
      }
    }
  });
  return rows;
}

interface Caller {
  json(method: DescMethod, request: object): Promise<void>;
  binary(method: DescMethod, request: Readonly<Record<string, unknown>>): Promise<void>;
}

/** Errors count like other responses. */
async function createCaller(node: TestNode): Promise<Caller> {
  const { api, tokenFile = "" } = await node.endpoints();
  const authorization = `Bearer ${(await readFile(tokenFile, "utf8")).trim()}`;
  async function send(method: DescMethod, contentType: string, body: string | Uint8Array<ArrayBuffer>): Promise<void> {
    const response = await fetch(`http://${api.tcp}/${method.parent.typeName}/${method.name}`, {
      method: "POST",
      headers: { authorization, "content-type": contentType },
      body,
    });
    await response.arrayBuffer();
  }
  return {
    json: (method, request) => send(method, "application/json", JSON.stringify(request)),
    binary: (method, request) =>
      send(method, "application/proto", Uint8Array.from(toBinary(method.input, create(method.input, request)))),
  };
}

function largeSpan(traceId: string, id: number): object {
  const startTimeUnixNano = BigInt(Date.now()) * 1_000_000n;
  const value = { value: { case: "stringValue", value: "é".repeat(1000) } };
  return {
    traceId,
    spanId: id.toString(16).padStart(16, "0"),
    name: "large",
    startTimeUnixNano,
    endTimeUnixNano: startTimeUnixNano + 1n,
    attributes: Object.fromEntries(Array.from({ length: 30 }, (_, index) => [`key-${index}`, value])),
  };
}

type Fill = (text: string) => Readonly<Record<string, unknown>>;

/** For each text in the message, also in messages within it: a request with only this text. */
function textFieldsOf(schema: DescMessage, depth = 0): readonly Fill[] {
  if (depth > 3) return [];
  return schema.fields.flatMap((field) => {
    const wrap = (value: unknown): Readonly<Record<string, unknown>> =>
      field.oneof === undefined
        ? { [field.localName]: value }
        : { [field.oneof.localName]: { case: field.localName, value } };
    return valuesOf(field, depth).map(
      (fill): Fill =>
        (text) =>
          wrap(fill(text)),
    );
  });
}

function valuesOf(field: DescField, depth: number): readonly ((text: string) => unknown)[] {
  if (field.fieldKind === "message") return textFieldsOf(field.message, depth + 1);
  if (field.fieldKind === "list" && field.listKind === "message")
    return textFieldsOf(field.message, depth + 1).map((fill) => (text) => [fill(text)]);
  if (field.fieldKind === "map" && field.mapKind === "scalar") return [(text) => ({ [text]: "" })];
  if (field.scalar !== ScalarType.STRING) return [];
  return [(text) => (field.fieldKind === "list" ? [text] : text)];
}
