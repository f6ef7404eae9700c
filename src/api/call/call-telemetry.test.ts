import assert from "node:assert/strict";
import { test } from "node:test";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import type { Call } from "./call.ts";
import { createCallTelemetry, type Peer } from "./call-telemetry.ts";

const call = {
  caller: { principal: { kind: "owner" } },
  system: "grpc",
  rpcMethod: "blixard.v1.VmService/GetVm",
} as Call;

/** The server's name and port in the span of each call, one call after the other. */
function calledServers(peers: readonly Pick<Peer, "listener" | "authority">[]): unknown[] {
  const telemetry = createMemoryTelemetry();
  const calls = createCallTelemetry(telemetry, () => 0);
  for (const peer of peers) {
    const place = { parent: null, baggage: undefined, links: [] };
    calls.startSpan(call, place, { address: undefined, port: undefined, ...peer }, "").end();
  }
  return telemetry.spans.map(({ attributes }) => [attributes["server.address"], attributes["server.port"]]);
}

test("the span of each call has the name that its own caller used", () => {
  const used = ["node-1:7443", "[::1]:7443", "node-1:7443", "node-1", "no name", "node-1"];
  assert.deepEqual(calledServers(used.map((authority) => ({ listener: "tcp", authority }))), [
    ["node-1", 7443],
    ["::1", 7443],
    ["node-1", 7443],
    ["node-1", undefined],
    [undefined, undefined],
    ["node-1", undefined],
  ]);
});

test("callers on a Unix socket use no name", () => {
  const authority = "localhost:1";
  assert.deepEqual(
    calledServers([
      { listener: "tcp", authority },
      { listener: "unix", authority },
    ]),
    [
      ["localhost", 1],
      [undefined, undefined],
    ],
  );
});
