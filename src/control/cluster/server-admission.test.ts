import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import type { Consensus, ConsensusMember } from "#store/kv/consensus.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createServerRepository } from "#store/repositories/server-repository.ts";
import { createStoreTables } from "#store/cache/store-tables.ts";
import { STORE_PREFIX } from "#store/kv/keys.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { createServerAdmission } from "./server-admission.ts";

const { signal } = new AbortController();

/** Nodes a, b, c …; the first `connected.length` of them are servers. */
async function aCluster(nodeIds: string, connected: readonly boolean[]) {
  const store = createMemoryKeyValueStore({ clock: createManualClock() });
  for (const id of nodeIds.split("")) {
    const registration = aRegistration({ id, peerUrl: `https://${id}:7002` });
    await createNodeRepository(store).register({ registration, instanceId: id, leaseTtlMs: 10_000 });
  }
  const members = connected.map((isConnected, index): ConsensusMember => {
    const id = nodeIds[index] ?? "";
    const [own, leader] = [index === 0, index === 0];
    return { id, name: id, peerUrl: `https://${id}:7002`, learner: false, connected: isConnected, own, leader };
  });
  const tables = createStoreTables(() => 0);
  const look = async (): Promise<void> => {
    for (const entry of (await store.range(STORE_PREFIX)).entries) tables.put(entry);
  };
  await look();
  const admission = createServerAdmission({
    nodeId: "a",
    clock: createManualClock(),
    newOperationId: randomUUID,
    consensus: { members: async () => members } as unknown as Consensus,
    servers: createServerRepository(store),
    view: () => tables.view,
  });
  return {
    admission,
    async isBarred(id: string) {
      await look();
      return tables.view.policy(id)?.barredFromConsensus === true;
    },
  };
}

function refusal(code: string, message: RegExp) {
  return (error: unknown): boolean =>
    error instanceof BlixardError && error.code === code && message.test(error.message) && error.hint !== undefined;
}

test("a server is removed if the others can work without it, and can be readmitted", async () => {
  const { admission, isBarred } = await aCluster("abc", [true, true, true]);
  await admission.removeServer("b", { signal });
  assert.equal(await isBarred("b"), true);
  await admission.readmitServer("b", { signal });
  assert.equal(await isBarred("b"), false);
});

test("the only server is kept until another node can take its place", async () => {
  const alone = await aCluster("a", [true]);
  await assert.rejects(alone.admission.removeServer("a", { signal }), refusal("SERVER_REQUIRED", /only server/));
  const two = await aCluster("ab", [true]);
  await two.admission.removeServer("a", { signal });
  assert.equal(await two.isBarred("a"), true);
});

test("a server that the quorum needs is kept", async () => {
  const { admission, isBarred } = await aCluster("abc", [true, true, false]);
  await assert.rejects(
    admission.removeServer("b", { signal }),
    refusal("SERVER_REQUIRED", /only 1 of its 2 other servers/),
  );
  assert.equal(await isBarred("b"), false);
  await admission.removeServer("c", { signal });
});

test("an unknown node is reported as such", async () => {
  const { admission } = await aCluster("abc", [true]);
  await assert.rejects(admission.removeServer("x", { signal }), refusal("NODE_NOT_FOUND", /no node x/));
});
