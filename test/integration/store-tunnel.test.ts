/** The consensus member of one server, used by another one through the API's port, with real TLS and a real etcd. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:http2";
import { join } from "node:path";
import { test } from "node:test";
import { createPeerConnections } from "#peer/peer-connections.ts";
import { createStoreTarget, startStoreRelay } from "#peer/store-tunnel.ts";
import { createEtcdConnection } from "#store/etcd/client/connection.ts";
import { endpointAddress, unixEndpoint } from "#store/etcd/client/endpoint.ts";
import { createEtcdMaintenance } from "#store/etcd/client/etcd-maintenance.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { startTestEtcd } from "#test/support/etcd.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createTrustedCluster } from "#test/support/trust-fixtures.ts";
import { startTunnelPort } from "#test/support/tunnel-port.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { createTestFolder } from "#test/support/test-folder.ts";

const CLUSTER_ID = "2f0f4c3a-7f0a-4d5e-9a53-0b1f6f1c9e11";

test("a server may use the member of another server; former servers, other nodes and users may not", async (context) => {
  const directory = await createTestFolder("blixard-store-");
  const cluster = await createTrustedCluster(CLUSTER_ID);
  const etcd = await startTestEtcd();
  context.after(() => etcd[Symbol.asyncDispose]());
  const [telemetry, clock] = [createMemoryTelemetry(), createSystemClock()];
  const servers = new Set(["server-2"]);
  const target = createStoreTarget({
    memberSocketPath: endpointAddress(etcd.supervisor.endpoint),
    isServer: (nodeId) => servers.has(nodeId),
  });
  const material = await cluster.node("server-1");
  const port = await startTunnelPort({ clusterId: CLUSTER_ID, material, tunnel: target });
  context.after(() => port[Symbol.asyncDispose]());

  async function readStatusAs(name: string, trust: Awaited<ReturnType<typeof cluster.node>>) {
    const peers = createPeerConnections({
      clusterId: CLUSTER_ID,
      trust: () => trust,
      now: () => clock.now(),
      telemetry,
    });
    const socketPath = join(directory, name, "relay");
    const relay = await startStoreRelay({
      socketPath,
      peers,
      servers: () => [{ id: "server-1", address: port.address }],
    });
    const connection = createEtcdConnection({ endpoints: [unixEndpoint(socketPath)] });
    try {
      return await createEtcdMaintenance(connection).status();
    } finally {
      connection.close();
      await relay.stop();
      peers.close();
    }
  }

  const own = await createEtcdMaintenance(etcd.connect()).status();
  assert.equal((await readStatusAs("server", await cluster.node("server-2"))).memberId, own.memberId);
  await assert.rejects(readStatusAs("agent", await cluster.node("agent-1")), { code: "STORE_UNAVAILABLE" });
  await assert.rejects(readStatusAs("admin", await cluster.user("server-2")), { code: "STORE_UNAVAILABLE" });

  const trust = await cluster.node("server-2");
  const peers = createPeerConnections({ clusterId: CLUSTER_ID, trust: () => trust, now: Date.now, telemetry });
  const { encrypted } = peers.openTunnel({ id: "server-1", address: port.address }, target.protocol);
  const session = connect("http://store", { createConnection: () => encrypted }).on("error", () => undefined);
  await once(session, "remoteSettings");
  servers.clear();
  await waitFor("the end of the open tunnel", () => encrypted.destroyed);
});
