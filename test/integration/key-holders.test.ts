/** A token admits a machine or a person, and everybody who has used one is in a list. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { joinCluster } from "#peer/join-cluster.ts";
import { createPeerConnections } from "#peer/peer-connections.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { startProjects } from "#test/support/project-scene.ts";

const own = { nodeId: "node-2", version: "0.2.0", addresses: [], now: () => Date.now() };

test("a token without a role admits a machine, and tells a person who tries it what to ask for", async (context) => {
  const { api, owner } = await startProjects(context);
  const invitation = (await owner.run("cluster token create")).trim();
  await assert.rejects(
    owner.run(`login ${invitation}`, { HOME: api.directory }),
    /the token is for a machine, not for a person .*TOKEN_INVALID.*blixard access create NAME --role ROLE/s,
  );
  await joinCluster({ ...own, invitation });
});

test("a machine that never registers is listed, and loses its access when it is removed", async (context) => {
  const { api, owner } = await startProjects(context);
  const invitation = (await owner.run("cluster token create --never-server")).trim();
  const joined = await joinCluster({ ...own, invitation });
  const peers = createPeerConnections({ ...joined, ...own, trust: () => joined, telemetry: createMemoryTelemetry() });
  context.after(() => peers.close());
  assert.match(await owner.run("node list"), /^node-2 +joining +agent /m);
  assert.match(await owner.run("node get node-2"), /Role +agent, never a server/);
  await owner.run("node remove node-2");
  assert.doesNotMatch(await owner.run("node list"), /node-2/);
  await assert.rejects(peers.client(MachineService, api.addresses.tcp).ping({}), /node-2 was removed from the cluster/);
});
