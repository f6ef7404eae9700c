import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { create as createMessage } from "@bufbuild/protobuf";
import { BackupJobSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import { joinVm } from "#model/cluster/join-vm.ts";
import { noUsage } from "#model/quota.ts";
import { intentOf } from "#test/support/cache-scene.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { startProjects } from "#test/support/project-scene.ts";
import { aCreateVm } from "#test/support/store-fixtures.ts";
import { createTestVms } from "#test/support/test-vms.ts";
import { waitFor } from "#test/support/wait-for.ts";
import type { KeyValueStore } from "../kv/key-value-store.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { aDiskSet, aPlacement } from "#test/support/placement-fixtures.ts";
import { createBackupRepository } from "../repositories/backup-repository.ts";
import { createQuotaGate } from "./quota-gate.ts";
import { writeLimits } from "./write-rates.ts";
import { createVmWriter } from "./vm-writer.ts";
import { createPlacementRepository } from "../repositories/placement-repository.ts";
import { newRecords } from "./placement-write.ts";

/** @param beforeTransaction called before each one of this server reaches the store */
async function aServer(context: TestContext, quotas: string, beforeTransaction: () => Promise<unknown>) {
  const scene = await startProjects(context);
  await scene.owner.run(`project create shop ${quotas}`);
  await scene.addImage("default", "demo");
  await scene.owner.run("image share demo");
  const { store: real, cache, telemetry } = scene.api;
  const store: KeyValueStore = {
    ...real,
    transact: (...call) => beforeTransaction().then(() => real.transact(...call)),
  };
  const clock = createSystemClock();
  const withinQuota = createQuotaGate({ store, cache, clock, tracing: telemetry.tracing });
  const vms = createTestVms(store, createVmWriter({ store, cache, clock, withinQuota }));
  const create = (name: string) => vms.create(aCreateVm({ project: "shop", name, operationId: name }));
  return { owner: scene.owner, create };
}

test("many creates under a quota need few transactions", async (context) => {
  let count = 0;
  const { create } = await aServer(context, "--max-vms 500", async () => count++);
  await Promise.all(Array.from({ length: 200 }, (_, index) => create(`vm-${index}`)));
  assert.ok(count <= 15, `${count} transactions`);
});

for (const [what, quotas, command, refusal] of [
  [
    "another server takes the last place",
    "--max-vms 1",
    "vm create first --image demo --project shop",
    "QUOTA_EXCEEDED",
  ],
  ["the quota is lowered", "--max-vms 1", "project update shop --max-vms 0", "QUOTA_EXCEEDED"],
  ["the project gets its first quota", "--label a=b", "project update shop --max-vms 0", "QUOTA_EXCEEDED"],
  ["the project is deleted", "--label a=b", "project delete shop", "OBJECT_NOT_FOUND"],
  ["the project with a quota is deleted", "--max-vms 1", "project delete shop", "OBJECT_NOT_FOUND"],
] as const) {
  test(`a create that was checked is refused if ${what} before it is written`, async (context) => {
    const commands: string[] = [command];
    const { owner, create } = await aServer(context, quotas, async (): Promise<void> => {
      for (const each of commands.splice(0)) await owner.run(each);
    });
    await assert.rejects(create("web"), { code: refusal });
  });
}

test("large writes of a project wait for its rate, and neither small ones nor other projects do", async (context) => {
  const { api } = await startProjects(context);
  const clock = createManualClock();
  const store = { ...api.store, transact: async () => ({ succeeded: true, revision: 1n, gets: [] }) };
  const gate = createQuotaGate({ store, cache: api.cache, clock, tracing: api.telemetry.tracing });
  const write = (project: string, bytes: number) =>
    gate(
      { project, title: "", usage: noUsage },
      { compare: [], success: [{ kind: "put", key: "k", value: new Uint8Array(bytes) }] },
    );
  await write("shop", writeLimits.burstBytes);
  const waiting = write("shop", 2 * writeLimits.bytesPerSecond);
  await Promise.all([write("shop", writeLimits.freeBytes), write("blog", 2 ** 20)]);
  await clock.advance(1_000);
  assert.equal(clock.pending, 1);
  await clock.advance(1_000);
  await waiting;
});

test("requests about placements and backup jobs wait for that rate too", async (context) => {
  const { api } = await startProjects(context);
  const clock = createManualClock();
  const store = { ...api.store, transact: async () => ({ succeeded: true, revision: 1n, gets: [] }) };
  const withinQuota = createQuotaGate({ store, cache: api.cache, clock, tracing: api.telemetry.tracing });
  const operation = { project: "default", operationId: "large", requestDigest: "", timeMs: 0, vm: "web" };
  const placement = aPlacement({ diskSets: [aDiskSet({ reason: "x".repeat(writeLimits.burstBytes + 2 ** 20) })] });
  const answer = joinVm(intentOf("web", 1), undefined, undefined);
  const job = createMessage(BackupJobSchema, { message: "x".repeat(2 * writeLimits.freeBytes) });
  const requests = [
    createPlacementRepository(store, withinQuota).request("scrub", operation, () => ({
      answer,
      write: { records: newRecords(answer.intent), placement, timeMs: 0 },
    })),
    createBackupRepository(store, withinQuota).request({ what: "cancel", operation, jobId: "job" }, async () => job),
  ];
  await waitFor("both to wait", () => clock.pending === 2);
  await clock.advance(10_000);
  await Promise.all(requests);
});
