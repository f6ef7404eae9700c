/** Reads the store directly, past the API. */
import { join } from "node:path";
import { createEtcdConnection } from "#store/etcd/client/connection.ts";
import { unixEndpoint } from "#store/etcd/client/endpoint.ts";
import { createEtcdKeyValueStore } from "#store/etcd/client/etcd-key-value-store.ts";
import { CLIENT_SOCKET_NAME } from "#store/etcd/member/etcd-arguments.ts";
import type { KeyValue, KeyValueStore } from "#store/kv/key-value-store.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import type { TestNode } from "#test/support/test-node.ts";

export function readRecords(server: TestNode, prefix: string): Promise<readonly KeyValue[]> {
  return withRawStore(server, async (store) => (await store.range(prefix)).entries);
}

export async function withRawStore<T>(server: TestNode, work: (store: KeyValueStore) => Promise<T>): Promise<T> {
  const endpoint = unixEndpoint(join(await server.runDirectory(), CLIENT_SOCKET_NAME));
  const connection = createEtcdConnection({ endpoints: [endpoint] });
  const store = createEtcdKeyValueStore({ connection, clock: createSystemClock(), random: Math.random });
  try {
    return await work(store);
  } finally {
    await store.close();
    connection.close();
  }
}
