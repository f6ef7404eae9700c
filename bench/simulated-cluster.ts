/**
 * One server of a cluster: the shipped node on a real etcd. Its store already contains the nodes and their VMs. The
 * nodes' agents come from `remote-nodes.ts`, and their guests are simulated.
 */
import { readFileSync } from "node:fs";
import { type Client, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { Secret } from "#base/secret.ts";
import { keyFileIn } from "#daemon/secret/server-keyring.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { createEtcdConnection } from "#store/etcd/client/connection.ts";
import { createEtcdKeyValueStore } from "#store/etcd/client/etcd-key-value-store.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createSealingStore } from "#store/secret/sealing-store.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { startExternalEtcd } from "#test/support/external-etcd.ts";
import { createMemoryKeyring } from "#test/support/memory-keyring.ts";
import { TestNode } from "#test/support/test-node.ts";
import { connectToNode } from "./connect-to-node.ts";
import { type ClusterSize, storeCluster } from "./stored-cluster.ts";

export interface SimulatedCluster extends AsyncDisposable {
  /** A client of etcd. */
  readonly store: KeyValueStore;
  /** The same, with the key of the node. */
  readonly unsealed: KeyValueStore;
  readonly etcdPid: number;
  /** Not started yet. */
  readonly node: TestNode;
}

export interface ClusterClient {
  /** Host and port of the node's API. */
  readonly address: string;
  readonly vms: Client<typeof VmService>;
  readonly nodes: Client<typeof NodeService>;
}

/** @param environment of the node */
export async function prepareCluster(
  size: ClusterSize,
  environment: Readonly<Record<string, string>> = {},
): Promise<SimulatedCluster> {
  await using starting = new AsyncDisposableStack();
  const etcd = starting.use(await startExternalEtcd("http", ["--quota-backend-bytes=8589934592"]));
  const connection = createEtcdConnection({
    endpoints: [{ kind: "tcp", host: "127.0.0.1", port: etcd.port, secure: false }],
  });
  starting.defer(() => connection.close());
  const clock = createSystemClock();
  const store = createEtcdKeyValueStore({ connection, clock, random: Math.random, timeoutMs: 60_000 });
  await storeCluster(store, size);
  const toml =
    `[node]\nid = "server"\nbind = "127.0.0.1:0"\n[runtime]\ndriver = "simulated"\n` +
    `[store]\nendpoints = ["http://127.0.0.1:${etcd.port}"]\n` +
    `[observability.metrics.http_server]\nenabled = true\nbind = "127.0.0.1:0"\n`;
  const node = starting.use(await TestNode.prepare({ toml, environment }));
  const keyPath = keyFileIn(node.dataDirectory).path;
  const unsealed = createSealingStore(
    store,
    createMemoryKeyring(() => [new Secret(readFileSync(keyPath, "utf8"))]),
  );
  const running = starting.move();
  return { store, unsealed, etcdPid: etcd.pid, node, [Symbol.asyncDispose]: () => running.disposeAsync() };
}

export async function connectToCluster(node: TestNode): Promise<ClusterClient> {
  const options = await connectToNode(node);
  const transport = createGrpcTransport(options);
  const nodes = createClient(NodeService, transport);
  // Only the simulated agents run guests.
  await nodes.cordonNode({ node: "server" });
  return { address: new URL(options.baseUrl).host, vms: createClient(VmService, transport), nodes };
}
