/** Requests with reserved names or with faults. Their series stay apart, and their other items arrive. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { fromBinary } from "@bufbuild/protobuf";
import { ExportMetricsServiceRequestSchema as Metrics } from "#gen/otlp/opentelemetry/proto/collector/metrics/v1/metrics_service_pb.ts";
import { aGuestSpan, metricsRequest, runSteps, tracesRequest } from "#test/support/guest-requests.ts";
import { collectPoints } from "#test/support/otlp-collect.ts";
import type { GuestSignal } from "../guest-port.ts";
import { encodeJson } from "../otlp/encode/encode-json.ts";
import { createJournalParser, encodeJournal } from "./journal.ts";
import { jsonToProtobuf } from "./json-request.ts";
import { decodeSpan } from "./decode-span.ts";
import { readSpanHeads } from "./read-spans.ts";
import { stampRequest } from "./stamp-request.ts";

type Texts = Record<string, string>;

function stamp(signal: GuestSignal, request: Buffer) {
  const identity = { attributes: { "host.name": "web" }, instance: "vm", serviceName: (name: string) => name };
  const context = { nowMs: Date.now(), causes: [], admitSeries: () => true };
  const { result } = runSteps(stampRequest(signal, request, { ...identity, ...context }));
  return { ...result, dropped: Object.fromEntries(result.dropped), json: String(encodeJson(signal, result.bytes)) };
}

const convert = (signal: GuestSignal, json: string | Buffer) =>
  runSteps(jsonToProtobuf(signal, Buffer.from(json))).result;
const pointsOf = (request: Buffer) => collectPoints(fromBinary(Metrics, stamp("metrics", request).bytes));
const counter = (...series: Texts[]) =>
  metricsRequest(
    "jobs",
    series.map((attributes) => ({ attributes })),
  );
const labelsOf = (...series: Texts[]) => pointsOf(counter(...series)).map(({ attributes }) => attributes);
const resourceOf = (resource: Texts) => pointsOf(metricsRequest("jobs", [{}], resource))[0]?.resource ?? {};
const logs = (records: string, resource = "{}", scope = "{}") =>
  convert(
    "logs",
    `{"resourceLogs":[{"resource":${resource},"scopeLogs":[{"scope":${scope},"logRecords":[${records}]}]}]}`,
  );
const metrics = (...list: object[]) =>
  convert("metrics", JSON.stringify({ resourceMetrics: [{ scopeMetrics: [{ metrics: list }] }] }));
const now = () => ({ timeUnixNano: `${Date.now()}000000` });
/** "cafe" and "cafa" get an accent, as one byte of Latin-1. */
const inLatin1 = (request: Buffer) =>
  Buffer.from(request.toString("latin1").replaceAll("cafe", "café").replaceAll("cafa", "cafá"), "latin1");

describe("series that differ stay apart", () => {
  test("in a reserved attribute, which is renamed as in Prometheus", () => {
    const keys = ["job", "instance", "host.name", "blixard.vm.id", "__name__", "otel_scope_name", "", "_", "имя"];
    for (const key of [...keys, "job".repeat(400)]) {
      const renamed = `exported_${key}`;
      assert.deepEqual(labelsOf({ [key]: "mail" }, { [key]: "invoice" }), [
        { [renamed]: "mail" },
        { [renamed]: "invoice" },
      ]);
    }
    assert.deepEqual(labelsOf({ job: "a", exported_job: "b" }, { "exported.job": "b", job: "a" }), [
      { exported_exported_job: "a", exported_job: "b" },
      { exported_exported_job: "a", "exported.job": "b" },
    ]);
    const free = { jobs: "a", exported_goods: "b", le: "c", quantile: "d", host: "e" };
    assert.deepEqual(labelsOf(free), [free]);
  });

  test("in any mix of a reserved key and its new names", () => {
    let series: Texts[] = [{}];
    for (const key of [0, 1, 2, 3].map((count) => `${"exported_".repeat(count)}job`))
      series = series.flatMap((each) => [each, { ...each, [key]: "a" }, { ...each, [key]: "b" }]);
    const arrived = labelsOf(...series).map((labels) => JSON.stringify(labels, Object.keys(labels).toSorted()));
    assert.equal(new Set(arrived).size, 81);
  });

  test("in the label that Prometheus needs for buckets or quantiles", () => {
    for (const [kind, key] of Object.entries({ histogram: "le", summary: "quantile" })) {
      const dataPoints = [{ ...now(), attributes: [{ key, value: { stringValue: "a" } }] }];
      assert.ok(stamp("metrics", metrics({ name: "a", [kind]: { dataPoints } })).json.includes(`"exported_${key}"`));
    }
  });

  test("in their resource, such as those of two processes, or only at the end of a long name", () => {
    for (const key of ["process.pid", "host.name", "job", "service.name", "service.instance.id"]) {
      const [one, other] = ["1", "2"].map((end) => {
        const resource = resourceOf({ [key]: "x".repeat(300) + end });
        return [resource["service.name"], resource["service.instance.id"]];
      });
      assert.notDeepEqual(one, other, key);
    }
    assert.deepEqual(resourceOf({ a: "1", b: "2" }), resourceOf({ b: "2", a: "1", "host.name": "web" }));
    assert.partialDeepStrictEqual(resourceOf({ "host.name": "db" }), {
      "host.name": "web",
      "exported_host.name": "db",
    });
  });

  test("only in a byte that is not UTF-8", () => {
    const request = counter({ shop: "cafe" }, { shop: "cafa" });
    for (const odd of [inLatin1(request), convert("metrics", inLatin1(encodeJson("metrics", request)))]) {
      const [one = "", other] = pointsOf(odd).map(({ series }) => series);
      assert.match(one, /^jobs\{shop=caf\uFFFD~\w{12}\}$/);
      assert.notEqual(one, other);
    }
  });
});

describe("text is repaired", () => {
  test("wherever it is not UTF-8", () => {
    const attributes = { cafe: "cafe" };
    const resource = { ...attributes, "service.name": "cafe" };
    for (const [signal, request, texts] of [
      ["traces", tracesRequest([aGuestSpan({ name: "cafe", attributes }), aGuestSpan()], resource), 6],
      ["metrics", metricsRequest("cafe", [{ attributes }, {}], resource), 6],
      ["logs", logs('{"severityText":"cafe","body":{"stringValue":"cafe"}},{}', "{}", '{"name":"cafe"}'), 3],
    ] as const) {
      const { items, json } = stamp(signal, inLatin1(request));
      assert.deepEqual([items, json.match(/caf\uFFFD/g)?.length], [2, texts]);
    }
  });

  test("in the journal", () => {
    const entries = createJournalParser()(inLatin1(Buffer.from("MESSAGE=cafe\n\nMESSAGE=next\n\n")));
    const [request] = encodeJournal(entries, { name: "journal" }, Date.now());
    assert.match(stamp("logs", Buffer.from(request?.bytes ?? [])).json, /"caf\uFFFD".*"next"/);
  });

  test("where the guest or the node has cut a character in two", () => {
    assert.match(stamp("logs", logs(String.raw`{"body":{"stringValue":"a\ud83d"}}`)).json, /"a\uFFFD"/);
    const name = `a${"💥".repeat(5000)}`;
    const { bytes } = stamp("traces", tracesRequest([aGuestSpan({ name, attributes: { name } })]));
    const [span = assert.fail()] = readSpanHeads(bytes).map(decodeSpan);
    assert.ok(span.name.isWellFormed() && String(span.attributes["name"]).isWellFormed());
  });
});

describe("a fault costs only", () => {
  const deep = `${'{"arrayValue":{"values":['.repeat(5000)}${"]}}".repeat(5000)}`;

  test("the log record that has it", () => {
    const faults = {
      invalid_id: ['{"traceId":"not hex"}', '{"spanId":"abc"}'],
      too_large: [`{"body":${deep}}`, `{"body":{"arrayValue":{"values":[${"{},".repeat(140_000)}{}]}}}`],
      malformed: [
        ...["null", "7", "[{}]", '{"body":"text"}', '{"attributes":{"a":[1]}}', '{"flags":true}'],
        ...['{"timeUnixNano":"today"}', '{"timeUnixNano":-1}', '{"severityText":{"a":{}}}'],
        '{"body":{"stringValue":"a","intValue":1}}',
      ],
    };
    for (const [reason, records] of Object.entries(faults)) {
      for (const odd of records) {
        const { items, dropped, json } = stamp("logs", logs(`{"eventName":"a"},${odd},${odd},{"eventName":"b"}`));
        assert.deepEqual([items, dropped], [2, { [reason]: 2 }], odd.slice(0, 50));
        assert.ok(json.includes('[{"eventName":"a"},{"eventName":"b"}]'));
      }
    }
  });

  test("the item that is too large, also after its repair", () => {
    const text = logs(`{"eventName":"${"x".repeat(3 << 20)}"},{}`).fill(0xff, 100, 3 << 20);
    for (const { items, dropped } of [stamp("metrics", counter({ a: "x".repeat(2 ** 20) }, {})), stamp("logs", text)])
      assert.deepEqual([items, dropped], [1, { too_large: 1 }]);
  });

  test("the points of its metric, each of which is counted once", () => {
    const gauge = { dataPoints: [now(), { timeUnixNano: 1 }, now()] };
    const { items, dropped } = stamp("metrics", metrics({ name: "a", gauge, unit: 1 }, { name: "b", gauge }));
    assert.deepEqual([items, dropped], [2, { past: 2, malformed: 2 }]);
  });

  test("the exponential histogram whose buckets do not add up, for which Prometheus would refuse the others", () => {
    const buckets = {
      ...now(),
      zeroCount: 1,
      positive: { bucketCounts: [300, 0, 2] },
      negative: { bucketCounts: [4] },
    };
    const keptOf = (sum: string) =>
      [306, 307, 308].filter((count) => {
        const exponentialHistogram = { dataPoints: [{ ...buckets, count, sum }, now()] };
        const { items, dropped } = stamp("metrics", metrics({ name: "a", exponentialHistogram }));
        assert.deepEqual(dropped, items === 2 ? {} : { malformed: 1 });
        return items === 2;
      });
    assert.deepEqual([keptOf("9"), keptOf("NaN")], [[307], [307, 308]]);
  });

  test("the attribute of a resource or a scope", () => {
    const list = `{"attributes":[{"key":"a","value":${deep}},{"key":"b","value":1},null,{"key":"kept"}]}`;
    const { items, removedAttributes, json } = stamp("logs", logs("{}", list, list));
    assert.deepEqual([items, removedAttributes, json.match(/kept/g)?.length], [1, 6, 2]);
  });
});

test("numbers that JavaScript and Python write arrive with their value", () => {
  const bodies = ['"intValue":1e21', '"intValue":1.5', '"doubleValue":NaN'].map((value) => `{"body":{${value}}}`);
  const { json } = stamp("logs", logs(bodies.join()));
  assert.deepEqual(json.match(/(?<="doubleValue":)[^}]*/g), ["1e+21", "1.5", '"NaN"']);
});
