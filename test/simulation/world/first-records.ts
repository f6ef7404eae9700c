/** The store of a simulated cluster begins with these records. */
import { noAuthorities } from "#model/access/authority.ts";
import type { KeyValueStore, StoreOperation } from "#store/kv/key-value-store.ts";
import { authoritiesKey, userKey } from "#store/kv/keys.ts";
import { authoritiesCodec, userCodec } from "#store/records/codecs.ts";
import { putRecord } from "#store/writes/transaction-parts.ts";
import { createAuthority } from "#trust/certificates.ts";
import { CLUSTER } from "./daemon.ts";
import { START_TIME_MS } from "./process.ts";

/** The leader acts for the author of an apply with the rights that the store has for that user. */
const KNOWN_USERS = [
  ["admin", "admin"],
  ["ada", "operator"],
] as const;

/** All clusters of a process have the same ones. Making them would take a third of the time of a short story. */
let authorities: Promise<StoreOperation> | undefined;

export async function addFirstRecords(store: KeyValueStore): Promise<void> {
  const users = KNOWN_USERS.map(([name, role]) =>
    putRecord(userKey(name), userCodec, { name, role, createTimeMs: 0, keys: [] }),
  );
  await store.transact({ compare: [], success: [...users, await (authorities ??= makeAuthorities())] });
}

async function makeAuthorities(): Promise<StoreOperation> {
  const common = { clusterId: CLUSTER.id, nowMs: START_TIME_MS, signFromMs: START_TIME_MS };
  const nodes = [await createAuthority({ ...common, signs: "nodes" })];
  const peers = [await createAuthority({ ...common, signs: "peers" })];
  return putRecord(authoritiesKey, authoritiesCodec, { ...noAuthorities, nodes, peers });
}
