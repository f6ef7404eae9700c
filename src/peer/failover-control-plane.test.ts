import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { createFakeControlPlane } from "#test/support/agent-fixtures.ts";
import { createFailoverControlPlane } from "./failover-control-plane.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createServerList } from "./server-list.ts";

function aCluster(troubled: readonly string[], refusing: readonly string[] = []) {
  const asked: string[] = [];
  const clock = createManualClock();
  const servers = createServerList({ servers: ["a:1", "b:1", "c:1"], onChanged: () => {}, onGivenUp: () => {} });
  const controlPlane = createFailoverControlPlane({
    servers,
    clock,
    controlPlaneOf(server) {
      asked.push(server);
      const answering = createFakeControlPlane();
      const trouble = new BlixardError("NODE_UNREACHABLE", `${server} does not answer`);
      const unknown = new BlixardError("UNIMPLEMENTED", "unknown call");
      answering.watchPortRoutes = () => ({ [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(unknown) }) });
      if (troubled.includes(server)) {
        answering.fail("resolveImage", trouble);
        answering.heartbeat = () => new Promise(() => undefined);
      }
      const expired = new BlixardError("CERTIFICATE_INVALID", "the certificate expired");
      if (refusing.includes(server)) answering.heartbeat = () => Promise.reject(expired);
      return answering;
    },
  });
  return { asked, clock, servers, controlPlane };
}

test("an image is found through any server that responds", async () => {
  const { asked, controlPlane } = aCluster(["a:1", "b:1"]);
  assert.equal((await controlPlane.resolveImage("demo")).name, "demo");
  assert.deepEqual(asked, ["a:1", "b:1", "c:1"]);
});

test("a server of the previous release, which does not support routes of ports, remains in use", async () => {
  const { servers, controlPlane } = aCluster([]);
  const { signal } = new AbortController();
  const watch = controlPlane.watchPortRoutes(signal)[Symbol.asyncIterator]();
  await assert.rejects(watch.next(), { code: "UNIMPLEMENTED" });
  assert.equal(servers.current, "a:1");
});

test("each server is called once if none responds", async () => {
  const { asked, controlPlane } = aCluster(["a:1", "b:1", "c:1"]);
  await assert.rejects(controlPlane.resolveImage("demo"), /c:1 does not answer/);
  assert.equal(asked.length, 3);
});

test("a server that refuses the node's certificate is replaced, because its clock may be wrong", async () => {
  const { controlPlane } = aCluster([], ["a:1"]);
  await assert.rejects(controlPlane.heartbeat("lease"), { code: "CERTIFICATE_INVALID" });
  assert.equal((await controlPlane.heartbeat("lease")).leaseId, "lease");
});

test("a server that does not confirm heartbeats is replaced long before the guests would have to end", async () => {
  const { clock, controlPlane } = aCluster(["a:1"]);
  const lost = assert.rejects(controlPlane.heartbeat("lease"), { code: "DEADLINE_EXCEEDED" });
  await clock.advance(3_000);
  await lost;
  assert.equal((await controlPlane.heartbeat("lease")).leaseId, "lease");
});
