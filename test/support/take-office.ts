import { leadershipKey } from "#store/kv/keys.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import type { LeaderTerm } from "#store/kv/leader-term.ts";

/** Makes a node the leader, without an election. A term that it had before is over. */
export async function takeOffice(store: Pick<KeyValueStore, "transact">): Promise<LeaderTerm> {
  const key = leadershipKey("control");
  await store.transact({ compare: [], success: [{ kind: "delete", key }] });
  const { revision } = await store.transact({ compare: [], success: [{ kind: "put", key, value: new Uint8Array() }] });
  return {
    nodeId: "node-1",
    instanceId: "daemon-1",
    key,
    createRevision: revision,
    signal: new AbortController().signal,
  };
}
