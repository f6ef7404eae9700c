import assert from "node:assert/strict";
import { test } from "node:test";
import { forEachRecord, parseDetails, parseKind } from "./request-record.ts";

const TRACE_ID = "a".repeat(32);
const SAMPLE = `00-${TRACE_ID}-${"b".repeat(16)}-01|1000000|192.0.2.1|80|1.1|`;
const TARGET = `${btoa("shop.test")}|${btoa("/cart")}`;

function read(details: string, ending: string) {
  const records: unknown[] = [];
  forEachRecord(`2000000 7 ${details} http1:web:80 ${ending}\n`, (text, _endTimeMs, _durationMs, ofRequest) => {
    const [kind, { sample, host, path }] = [parseKind(text), parseDetails(ofRequest)];
    records.push(kind?.result, kind?.server, kind?.earlierServers, sample?.context.traceId, host, path);
  });
  return records;
}

test("a record names its request, and the VMs that have failed it before the last", () => {
  const target = [undefined, "shop.test", "/cart"];
  assert.deepEqual(read(`-|${TARGET}`, "c shop http GET 200 - -- c+b+a"), ["answered", "c", ["b", "a"], ...target]);
  assert.deepEqual(read(`-|${TARGET}`, "b shop http GET 503 - SC a"), ["unreachable", "b", ["a"], ...target]);
  assert.deepEqual(read(`-|${TARGET}`, "b shop http GET 503 - CC a"), ["abandoned", "a", [], ...target]);
});

test("the records of a proxy of 0.2.0 are read, and get no path that they do not have", () => {
  const ending = "a shop http GET 500 - --";
  assert.deepEqual(read("-", ending), ["failed", "a", [], undefined, undefined, undefined]);
  assert.deepEqual(read(`${SAMPLE}|${TARGET}`, ending), ["failed", "a", [], TRACE_ID, "shop.test", "/cart"]);
});
