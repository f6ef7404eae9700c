/** What the leader writes before a node may report about a VM. */
import assert from "node:assert/strict";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { assignmentKey, vmKey } from "#store/kv/keys.ts";
import { assignmentCodec, vmIntentCodec } from "#store/records/codecs.ts";
import { putRecord, readRecord } from "#store/writes/transaction-parts.ts";
import { primaryAssignment } from "./placement-fixtures.ts";

/** Resolves with the revision. */
export async function assignVm(store: KeyValueStore, vmId: string, nodeId = "node-1", epoch = 1): Promise<bigint> {
  const { value: intent } = (await readRecord(store, vmKey(vmId), vmIntentCodec)) ?? assert.fail(`no VM ${vmId}`);
  const put = putRecord(assignmentKey(nodeId, vmId), assignmentCodec, primaryAssignment(intent, epoch));
  return (await store.transact({ compare: [], success: [put] })).revision;
}
