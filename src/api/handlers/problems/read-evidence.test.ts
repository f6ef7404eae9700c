import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { LogEntrySchema } from "#gen/api/blixard/v1/log_pb.ts";
import { type Span, SpanSchema } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { chooseLine, chooseRequest, describeRequest } from "./read-evidence.ts";

function lineOf(...entries: readonly (string | MessageInitShape<typeof LogEntrySchema>)[]): string | undefined {
  return chooseLine(entries.map((each) => create(LogEntrySchema, typeof each === "string" ? { text: each } : each)));
}

test("the line with the cause is an error, or sounds like one, or is the last", () => {
  const record = { text: "checkout", severity: "error", attributes: { "exception.message": "no price" } };
  assert.equal(lineOf(record, "GET /cart failed"), "checkout: no price");
  assert.equal(lineOf("TypeError: no price", "    at onError (shop.js:3)", "Node.js v26"), "TypeError: no price");
  assert.equal(lineOf("Traceback:", '  File "shop.py", in fail', "KeyError: 'price'"), "KeyError: 'price'");
  assert.equal(lineOf("ready", "bye", " ", { text: "a part is missing", origin: "blixard" }), "bye");
  assert.equal(lineOf(), undefined);
});

function aSpan(name: string, durationMs: number, error: boolean, values: Readonly<Record<string, string>> = {}): Span {
  const attributes = Object.entries(values).map(
    ([key, value]) => [key, { value: { case: "stringValue", value } }] as const,
  );
  return create(SpanSchema, {
    name,
    error,
    endTimeUnixNano: BigInt(durationMs * 1e6),
    attributes: Object.fromEntries(attributes),
  });
}

test("the request is the failed span with a path, or the longest of a slow one", () => {
  const http = {
    "http.request.method": "GET",
    "url.path": "/cart",
    "url.query": "key=1",
    "http.response.status_code": "500",
  };
  const describe = (...spans: Span[]): string => describeRequest(chooseRequest(spans) ?? assert.fail());
  const failed = [aSpan("browser", 90, false), aSpan("proxy", 13, true), aSpan("GET", 12, true, http)];
  assert.equal(describe(...failed), "GET /cart answered 500 after 12ms");
  assert.equal(describe(aSpan("SELECT", 5, false), aSpan("Checkout", 900, false)), "Checkout ended after 900ms");
});
