import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { create, type DescMessage, fromBinary, isMessage, toBinary, toJson } from "@bufbuild/protobuf";
import { ExportLogsServiceRequestSchema as Logs } from "#gen/otlp/opentelemetry/proto/collector/logs/v1/logs_service_pb.ts";
import { ExportMetricsServiceRequestSchema as Metrics } from "#gen/otlp/opentelemetry/proto/collector/metrics/v1/metrics_service_pb.ts";
import { ExportTraceServiceRequestSchema as Traces } from "#gen/otlp/opentelemetry/proto/collector/trace/v1/trace_service_pb.ts";
import { KeyValueSchema } from "#gen/otlp/opentelemetry/proto/common/v1/common_pb.ts";
import { ExponentialHistogramDataPointSchema } from "#gen/otlp/opentelemetry/proto/metrics/v1/metrics_pb.ts";
import { Span_EventSchema, Span_LinkSchema, SpanSchema } from "#gen/otlp/opentelemetry/proto/trace/v1/trace_pb.ts";
import { aGuestSpan, keyValues, metricsRequest, runSteps, tracesRequest } from "#test/support/guest-requests.ts";
import { collectPoints, collectSpans } from "#test/support/otlp-collect.ts";
import { createRandom, type Random, randomMessage } from "#test/support/random-message.ts";
import { testSeed } from "#test/support/seeded-random.ts";
import type { GuestSignal } from "../guest-port.ts";
import { otlpSignals } from "../otlp/destination.ts";
import { encodeJson } from "../otlp/encode/encode-json.ts";
import { ProtobufWriter } from "../otlp/encode/protobuf-writer.ts";
import { splitRequest } from "../otlp/encode/split-request.ts";
import { MalformedError, WireReader } from "../otlp/encode/wire-reader.ts";
import { jsonToProtobuf } from "./json-request.ts";
import { decodeSpan } from "./decode-span.ts";
import { readSpanHeads } from "./read-spans.ts";
import { createSeriesLimit } from "./series-limit.ts";
import { type Stamp, stampRequest, TooLargeError } from "./stamp-request.ts";

const IDENTITY = { "blixard.vm.id": "vm-1", "host.id": "vm-1" };
const stamp: Stamp = {
  attributes: IDENTITY,
  instance: "vm-1/boot",
  serviceName: (claimed) => claimed || "web",
  // Minutes can pass between loading this file and running its tests.
  get nowMs() {
    return Date.now();
  },
  causes: [],
  admitSeries: () => true,
};
const schemas: Readonly<Record<GuestSignal, DescMessage>> = { traces: Traces, metrics: Metrics, logs: Logs };

const stampAtOnce = (...given: Parameters<typeof stampRequest>) => runSteps(stampRequest(...given)).result;
const convertAtOnce = (...given: Parameters<typeof jsonToProtobuf>) => runSteps(jsonToProtobuf(...given)).result;

const spansOf = (request: Buffer, own: Partial<Stamp> = {}) =>
  collectSpans(fromBinary(Traces, stampAtOnce("traces", request, { ...stamp, ...own }).bytes));

function pointsOf(request: Buffer, own: Partial<Stamp> = {}) {
  const { bytes, dropped } = stampAtOnce("metrics", request, { ...stamp, ...own });
  return { points: collectPoints(fromBinary(Metrics, bytes)), dropped: Object.fromEntries(dropped) };
}

function forgedKeys(signal: GuestSignal, bytes: Buffer): string[] {
  const found = String(encodeJson(signal, bytes)).matchAll(/"key":"([^"]*)","value":\{"stringValue":"forged"/g);
  return [...found].map(([, key = ""]) => key);
}

/** A message with these encoded fields, as a field. */
function nested(field: number, ...parts: readonly Uint8Array[]): Buffer {
  const writer = new ProtobufWriter();
  const content = Buffer.concat(parts);
  const mark = writer.begin(field);
  writer.copy(content, 0, content.length);
  writer.end(mark);
  return writer.take();
}

describe("the stamp", () => {
  test("says which VM sent a span, and leaves the span as it is", () => {
    const span = aGuestSpan({ attributes: { "server.address": "shop", hostname: "a", größe: "💥" } });
    const [stamped] = spansOf(
      tracesRequest([span], { "service.name": "shop", "service.version": "2", "service.instance.id": "a" }),
    );
    const service = { "service.name": "shop", "service.version": "2", "service.instance.id": "vm-1/boot/a" };
    assert.deepEqual(stamped?.resource, { ...service, ...IDENTITY });
    assert.deepEqual(toJson(SpanSchema, stamped.message), toJson(SpanSchema, span));
  });

  test("keeps the metrics of clones apart, although their programs have the same instance ID", () => {
    const request = metricsRequest("shop.orders", [{}], { "service.instance.id": "same" });
    const instanceOf = (instance: string) => pointsOf(request, { instance }).points[0]?.resource["service.instance.id"];
    assert.deepEqual(["vm-1/a", "vm-2/b"].map(instanceOf), ["vm-1/a/same", "vm-2/b/same"]);
  });

  test("cannot be forged at any level, in any spelling", () => {
    const keys = [
      "blixard.vm.name",
      "blixard_project_name",
      "BLIXARD-vm",
      "_host.id",
      "Host..Name",
      "service/instance/id",
    ];
    const forged = Object.fromEntries(keys.map((key) => [key, "forged"]));
    const span = aGuestSpan({ attributes: forged });
    const map = (key: string, texts: Record<string, string>) =>
      create(KeyValueSchema, { key, value: { value: { case: "kvlistValue", value: { values: keyValues(texts) } } } });
    span.attributes.push(map("host", { id: "forged" }), map("order", forged));
    span.events.push(create(Span_EventSchema, { attributes: keyValues(forged) }));
    span.links.push(create(Span_LinkSchema, { attributes: keyValues(forged) }));
    const traces = stampAtOnce("traces", tracesRequest([span], { ...forged, service_name: "forged" }), stamp);
    const labels = { ...forged, job: "forged", instance: "forged", __name__: "forged" };
    const metrics = stampAtOnce("metrics", metricsRequest("shop.orders", [{ attributes: labels }], labels), stamp);
    const ofTraces = forgedKeys("traces", traces.bytes);
    const ofMetrics = forgedKeys("metrics", metrics.bytes);
    assert.deepEqual([ofTraces.length, ofMetrics.length], [32, 18]);
    assert.deepEqual(
      [...ofTraces, ...ofMetrics].filter((key) => !key.startsWith("exported_")),
      ["id"],
    );
    const [stamped] = collectSpans(fromBinary(Traces, traces.bytes));
    assert.deepEqual(
      stamped?.message.attributes.slice(-2).map(({ key }) => key),
      ["exported_host", "order"],
    );
  });

  test("is the only resource, also if the guest sends two, or one in a field that only some backends read", () => {
    const attribute = (key: string) =>
      nested(1, nested(1, Buffer.from(key)), nested(2, nested(1, Buffer.from("forged"))));
    const groups = new WireReader(tracesRequest([aGuestSpan()]));
    assert.ok(groups.next());
    const group = groups.value();
    const request = nested(
      1,
      group,
      nested(1, attribute("host.id"), attribute("blixard.vm.id")),
      nested(1000, attribute("a")),
    );
    const { bytes } = stampAtOnce("traces", request, stamp);
    assert.deepEqual(forgedKeys("traces", bytes), ["exported_host.id", "exported_blixard.vm.id"]);
    assert.equal(bytes.toString().match(/forged/g)?.length, 2);
    assert.equal(spansOf(request)[0]?.resource["host.id"], "vm-1");
  });

  test("links the traces that begin during a boot or a command", () => {
    const cause = (relation: "boot" | "command", digit: string, startTimeMs: number) => {
      const context = { traceId: digit.repeat(32), spanId: digit.repeat(16), sampled: true };
      return { relation, context, startTimeMs, endTimeMs: startTimeMs + 100 };
    };
    const spans = [
      aGuestSpan({ startTimeMs: 1050 }),
      aGuestSpan({ startTimeMs: 1050, parentSpanId: "c".repeat(16) }),
      aGuestSpan({ startTimeMs: 1500 }),
      aGuestSpan({ startTimeMs: 2050 }),
    ];
    const stamped = spansOf(tracesRequest(spans), { causes: [cause("boot", "a", 1000), cause("command", "b", 2000)] });
    const linked = stamped.map(({ message }) => message.links.map(({ spanId }) => Buffer.from(spanId).toString("hex")));
    assert.deepEqual(linked, [["a".repeat(16)], [], [], ["b".repeat(16)]]);
  });
});

describe("what would make a backend refuse the data of others is dropped:", () => {
  test("points from the future and from long ago", () => {
    const at = (minutes: number) => ({ timeMs: Date.now() + minutes * 60_000, attributes: { at: `${minutes}` } });
    const { points, dropped } = pointsOf(metricsRequest("shop.orders", [-65, -30, 0, 9, 11].map(at)));
    assert.deepEqual(
      [points.map(({ attributes }) => attributes["at"]), dropped],
      [["-30", "0"], { past: 1, future: 2 }],
    );
  });

  test("spans with IDs of the wrong length", () => {
    const spans = [{ traceId: "ab" }, { spanId: "0".repeat(16) }, { parentSpanId: "abcd" }, {}].map(aGuestSpan);
    const { items, dropped } = stampAtOnce("traces", tracesRequest(spans), stamp);
    assert.deepEqual([items, Object.fromEntries(dropped)], [1, { invalid_id: 3 }]);
  });

  test("metrics that pose as those of Blixard", () => {
    for (const name of ["blixard.vm.state", "Blixard_node_state", "up"]) {
      assert.deepEqual(pointsOf(metricsRequest(name, [{}])), { points: [], dropped: { reserved_name: 1 } });
    }
  });

  test("new series above the limit, until old ones have ended", () => {
    let nowMs = 0;
    const admitSeries = createSeriesLimit(3, () => nowMs);
    const send = (...users: string[]) => {
      const request = metricsRequest(
        "shop.orders",
        users.map((user) => ({ attributes: { user } })),
      );
      return pointsOf(request, { admitSeries }).points.map(({ attributes }) => attributes["user"]);
    };
    assert.deepEqual(send("a", "b", "c", "d"), ["a", "b", "c"]);
    nowMs += 6 * 60_000;
    assert.deepEqual(send("e", "a"), ["a"]);
    nowMs += 6 * 60_000;
    assert.deepEqual(send("e", "f", "g", "a"), ["e", "f", "a"]);
  });
});

describe("a request is refused", () => {
  test("if it has so many tiny values that it would block the node", () => {
    const attributes = Buffer.concat(Array.from({ length: 1000 }, () => Uint8Array.of(9 * 8 + 2, 0)));
    const request = nested(1, nested(2, ...Array.from({ length: 140 }, () => nested(2, attributes))));
    assert.throws(() => stampAtOnce("traces", request, stamp), TooLargeError);
  });

  test("if its stamps would make it many times as large", () => {
    const request = Buffer.concat(Array.from({ length: 5000 }, () => nested(1)));
    assert.throws(() => stampAtOnce("traces", request, stamp), TooLargeError);
  });
});

describe("a large request lets others work between its steps", () => {
  const MANY = 100_000;

  test("also if it is one span, or if all its fields are unknown", () => {
    const attribute = nested(9, toBinary(KeyValueSchema, create(KeyValueSchema, keyValues({ a: "b" })[0])));
    for (const field of [attribute, nested(31)]) {
      const span = nested(2, toBinary(SpanSchema, aGuestSpan()), Buffer.alloc(MANY * field.length, field));
      const { result, steps } = runSteps(stampRequest("traces", nested(1, nested(2, span)), stamp));
      assert.ok(result.items === 1 && steps > MANY / 4096, `${steps} steps`);
    }
  });

  test("also as JSON", () => {
    const body = Buffer.from(JSON.stringify({ unknown: Array.from({ length: MANY }, () => ({})) }));
    assert.ok(runSteps(jsonToProtobuf("traces", body)).steps > MANY / 4096);
  });
});

describe("JSON", () => {
  const convert = (text: string): Buffer => convertAtOnce("traces", Buffer.from(text));

  test("keeps all digits of a time that is written as a number, and its escapes are read", () => {
    const span = String.raw`{ "name": "a\"\u00e9\\", "startTimeUnixNano": 1798000000123456789, "status": null }`;
    const request = convert(`{ "resourceSpans": [{ "scopeSpans": [{ "spans": [${span}] }] }] }\n`);
    const [first] = fromBinary(Traces, request).resourceSpans[0]?.scopeSpans[0]?.spans ?? [];
    assert.deepEqual([first?.name, first?.startTimeUnixNano], ['a"é\\', 1798000000123456789n]);
  });

  test("is refused exactly if JSON.parse refuses it", () => {
    const valid = String.raw`{"a":[1,-2.5e3,true,null,{"b":"c\n"},[],{}],"d":12345678901234567890}`;
    for (let at = 1; at < valid.length; at++) {
      for (const replacement of ["", ...'{}[],:"\\0n \n'.split("")]) {
        const text = valid.slice(0, at) + replacement + valid.slice(at + 1);
        try {
          JSON.parse(text);
        } catch {
          assert.throws(() => convert(text), MalformedError, text);
          continue;
        }
        assert.equal(convert(text).length, 0, text);
      }
    }
  });
});

describe("compared with the real decoder", () => {
  const seed = testSeed();
  const decode = (signal: GuestSignal, bytes: Uint8Array): unknown =>
    toJson(schemas[signal], fromBinary(schemas[signal], bytes));

  /** Everything in it is valid, so nothing may be dropped. */
  function randomRequest(signal: GuestSignal, random: Random): Buffer {
    const message = randomMessage(schemas[signal], random, -3);
    const repair = (value: unknown): void => {
      if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return;
      const fields = value as Record<string, unknown>;
      for (const name of Object.keys(fields)) {
        if (/^(traceId|spanId|parentSpanId)$/.test(name)) fields[name] = random.bytes(name === "traceId" ? 16 : 8);
        else if (name.endsWith("UnixNano")) fields[name] = BigInt(Date.now()) * 1_000_000n;
        else if (name === "key" || name === "name") fields[name] = `k${String(fields[name])}`;
        else repair(fields[name]);
      }
      if (!isMessage(value, ExponentialHistogramDataPointSchema)) return;
      value.count = value.zeroCount %= 2n ** 40n;
      for (const counts of [value.positive?.bucketCounts ?? [], value.negative?.bucketCounts ?? []])
        for (const [index, count] of counts.entries()) value.count += counts[index] = count % 2n ** 40n;
    };
    repair(message);
    return Buffer.from(toBinary(schemas[signal], message));
  }

  /** Spans, points and log records, each with the metric and the scope that it belongs to. */
  function itemsOf(json: unknown, around: readonly unknown[] = []): unknown[] {
    const isGroup =
      /^(resource(Spans|Metrics|Logs)|scope(Spans|Metrics|Logs)|metrics|gauge|sum|(exponentialH|h)istogram|summary)$/;
    const isItem = /^(spans|dataPoints|logRecords)$/;
    const entries = Object.entries(json as object);
    const own = entries.filter(([name]) => !isGroup.test(name) && !isItem.test(name) && name !== "resource");
    return entries.flatMap(([name, value]: [string, unknown]) => {
      if (isItem.test(name)) return (value as unknown[]).map((item) => [...around, own, item]);
      return isGroup.test(name) ? [value].flat().flatMap((group) => itemsOf(group, [...around, own, name])) : [];
    });
  }

  for (const signal of otlpSignals) {
    test(`valid ${signal} arrive unchanged, also as JSON and in pieces (seed ${seed})`, () => {
      const random = createRandom(seed);
      for (let total = 0; total < 500;) {
        const request = randomRequest(signal, random);
        const sent = decode(signal, request);
        const stamped = stampAtOnce(signal, request, stamp);
        assert.deepEqual(itemsOf(decode(signal, stamped.bytes)), itemsOf(sent));
        assert.equal(stamped.items, itemsOf(sent).length);
        assert.deepEqual(decode(signal, convertAtOnce(signal, encodeJson(signal, request))), sent);
        const pieces = splitRequest(signal, stamped, 8_000).map(({ bytes, items }) => {
          const own = itemsOf(decode(signal, bytes));
          assert.equal(items, own.length);
          return own;
        });
        assert.deepEqual(pieces.flat(), itemsOf(sent));
        total += stamped.items;
      }
    });

    test(`damaged ${signal} are refused, or arrive valid and with the node's stamp (seed ${seed})`, () => {
      const random = createRandom(seed);
      const forged = { "host.id": "forged", "blixard.vm.id": "forged" };
      const requests: Buffer[] = [];
      while (requests.length < 10) {
        const request = randomRequest(signal, random);
        if (request.length < 6000 && stampAtOnce(signal, request, stamp).items > 0) requests.push(request);
      }
      if (signal === "traces") requests.push(tracesRequest([aGuestSpan({ attributes: forged })], forged));
      if (signal === "metrics") requests.push(metricsRequest("a.b", [{ attributes: forged }], forged));
      let accepted = 0;
      for (let round = 0; round < 1000; round++) {
        const damaged = Buffer.from(requests[random.below(requests.length)] ?? []);
        for (let count = random.below(3); count >= 0; count--) {
          damaged[random.below(damaged.length)] = random.pick([0, 0x0a, 0x12, 0x80, 0xff, random.below(256)]);
        }
        let stamped;
        try {
          stamped = stampAtOnce(signal, damaged, stamp);
        } catch (error) {
          assert.ok(error instanceof MalformedError, error as Error);
          continue;
        }
        accepted++;
        const json = decode(signal, stamped.bytes);
        assert.equal(itemsOf(json).length, stamped.items);
        const stamps = JSON.stringify(json).match(/"key":"(host|blixard\.vm)\.id","value":[^}]*/g) ?? [];
        assert.equal(stamps.filter((each) => !each.endsWith('"vm-1"')).length, 0);
        if (signal === "traces") for (const head of readSpanHeads(stamped.bytes)) decodeSpan(head);
      }
      assert.ok(accepted > 100 && accepted < 1000, `${accepted} were accepted`);
    });
  }
});
