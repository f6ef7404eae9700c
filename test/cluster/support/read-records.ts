/** Reads the store directly, past the API. */
import { join } from "node:path";
import { createEtcdConnection } from "#store/etcd/client/connection.ts";
import { unixEndpoint } from "#store/etcd/client/endpoint.ts";
import { createEtcdKeyValueStore } from "#store/etcd/client/etcd-key-value-store.ts";
import { CLIENT_SOCKET_NAME } from "#store/etcd/member/etcd-arguments.ts";
import type { KeyValue } from "#store/kv/key-value-store.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import type { TestNode } from "#test/support/test-node.ts";

export async function readRecords(server: TestNode, prefix: string): Promise<readonly KeyValue[]> {
  const endpoint = unixEndpoint(join(await server.runDirectory(), CLIENT_SOCKET_NAME));
  const connection = createEtcdConnection({ endpoints: [endpoint] });
  const store = createEtcdKeyValueStore({ connection, clock: createSystemClock(), random: Math.random });
  try {
    return (await store.range(prefix)).entries;
  } finally {
    await store.close();
    connection.close();
  }
}
