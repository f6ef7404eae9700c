import assert from "node:assert/strict";
import { test } from "node:test";
import { pairHalves, type RequestHalf } from "./request-halves.ts";

function half(traceId: string, startTimeMs: number, durationMs: number, more: Partial<RequestHalf> = {}): RequestHalf {
  const times = { startTimeMs, endTimeMs: startTimeMs + durationMs };
  return {
    traceId,
    project: "shop",
    vmId: "web",
    isOfEdge: traceId.startsWith("edge"),
    method: "GET",
    status: "500",
    ...times,
    ...more,
  };
}

const paired = (...halves: RequestHalf[]): string[] =>
  pairHalves(halves)
    .map(({ edge, application }) => `${edge.traceId} ${application.traceId}`)
    .toSorted();

test("requests that overlap get the half that is most like them, and each half is used once", () => {
  const edges = [half("edge-a", 0, 12), half("edge-b", 3, 90), half("edge-c", 4, 12)];
  assert.deepEqual(paired(...edges, ...edges, half("b", 4, 88), half("a", 1, 10)), ["edge-a a", "edge-b b"]);
});

test("a clock that is a little off does not matter", () => {
  assert.deepEqual(paired(half("edge", 1000, 12), half("a", 600, 10)), ["edge a"]);
});

test("a request of another VM, method, status, time or length is not taken", () => {
  const others = [{ vmId: "db" }, { method: "POST" }, { status: "503" }].map((more) => half("a", 1, 10, more));
  for (const other of [...others, half("a", 5000, 10), half("a", 1, 900)])
    assert.deepEqual(paired(half("edge", 0, 12), other), []);
});

test("a request that the edge has given up gets the half that ended later, and well", () => {
  assert.deepEqual(paired(half("edge", 0, 30_000, { status: "" }), half("a", 2, 45_000, { status: "200" })), [
    "edge a",
  ]);
});
