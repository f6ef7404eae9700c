import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { createFakeControlPlane } from "#test/support/agent-fixtures.ts";
import { createFailoverControlPlane } from "./failover-control-plane.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { ServerList } from "./server-list.ts";

function aCluster(troubled: readonly string[], refusing: readonly string[] = [], dead: readonly string[] = []) {
  const asked: string[] = [];
  const clock = createManualClock();
  const servers = new ServerList(["a:1", "b:1", "c:1"]);
  const controlPlane = createFailoverControlPlane({
    servers,
    clock,
    isMachineSilent: async (server) => dead.includes(server),
    controlPlaneOf(server) {
      asked.push(server);
      const answering = createFakeControlPlane();
      const trouble = new BlixardError("NODE_UNREACHABLE", `${server} does not answer`);
      if (troubled.includes(server)) {
        answering.fail("resolveImage", trouble);
        answering.listImages = () => new Promise(() => undefined);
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

test("each server is called once if none responds", async () => {
  const { asked, controlPlane } = aCluster(["a:1", "b:1", "c:1"]);
  await assert.rejects(controlPlane.resolveImage("demo"), /c:1 does not answer/);
  assert.equal(asked.length, 3);
});

test("a server that refuses the node's certificate is replaced, because its clock may be wrong", async () => {
  const { servers, controlPlane } = aCluster([], ["a:1"]);
  assert.equal((await controlPlane.heartbeat("lease")).leaseId, "lease");
  assert.equal(servers.current, "b:1");
});

test("a heartbeat goes to one server while that one answers", async () => {
  const { asked, controlPlane } = aCluster([]);
  await controlPlane.heartbeat("lease");
  assert.deepEqual(asked, ["a:1"]);
});

test("a heartbeat is confirmed within a second while any server works, and a silent server is replaced", async () => {
  const { clock, servers, controlPlane } = aCluster(["a:1", "b:1"]);
  const confirmed: string[] = [];
  void controlPlane.heartbeat("lease").then(({ leaseId }) => confirmed.push(leaseId));
  await clock.advance(1_000);
  assert.deepEqual(confirmed, ["lease"]);
  await clock.advance(3_000);
  assert.equal(servers.current, "c:1");
});

test("calls do not wait for a server whose machine is silent", async () => {
  const { clock, servers, controlPlane } = aCluster(["a:1"], [], ["a:1"]);
  await Promise.all([controlPlane.listImages(), controlPlane.heartbeat("lease"), clock.advance(1_000)]);
  assert.equal(servers.current, "b:1");
});

test("a node that leaves a failing server does not stay with a dead one", async () => {
  const { servers, controlPlane } = aCluster([], ["a:1"], ["b:1"]);
  await controlPlane.heartbeat("lease");
  assert.equal(servers.current, "c:1");
});

test("a registration goes to the server that has confirmed the heartbeat, and not to the silent one", async () => {
  const { asked, clock, controlPlane } = aCluster(["a:1", "b:1"]);
  await Promise.all([controlPlane.heartbeat("lease"), clock.advance(1_000)]);
  await controlPlane.register(aRegistration());
  assert.equal(asked.at(-1), "c:1");
});

test("with an external store and many servers, a slow heartbeat goes only to a few of them", async () => {
  const { asked, clock, servers, controlPlane } = aCluster(["a:1"]);
  servers.update(["a:1", ...Array.from({ length: 1_000 }, (_, index) => `server-${index}:1`)]);
  await Promise.all([controlPlane.heartbeat("lease"), clock.advance(1_000)]);
  assert.equal(asked.length, 6);
});

test("a heartbeat fails if no server confirms it", async () => {
  const { clock, controlPlane } = aCluster(["a:1", "b:1", "c:1"]);
  const lost = assert.rejects(controlPlane.heartbeat("lease"), { code: "DEADLINE_EXCEEDED" });
  await clock.advance(4_000);
  await lost;
});
