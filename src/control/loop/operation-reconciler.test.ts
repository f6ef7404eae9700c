import assert from "node:assert/strict";
import { test } from "node:test";
import { createTurns } from "#base/turns.ts";
import { kindPrefix } from "#store/kv/keys.ts";
import { emptyAnswerCodec } from "#store/records/codecs.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import {
  createOperationRepository,
  OPERATION_RETENTION_MS,
  type OperationRepository,
  settleOnce,
} from "#store/writes/operations.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { removeVm } from "#test/support/remove-vm.ts";
import { aCreateVm, anImage } from "#test/support/store-fixtures.ts";
import { takeOffice } from "#test/support/take-office.ts";
import { createTestVms } from "#test/support/test-vms.ts";
import { createTimekeeper } from "./expiry.ts";
import { createOperationReconciler } from "./operation-reconciler.ts";
import type { Reconciler } from "./reconciler.ts";

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const PERIOD_MS = 600_000;
/** @param operations default: those in the store */
async function createBench(operations?: OperationRepository) {
  const clock = createManualClock();
  const store = createMemoryKeyValueStore({ clock });
  const term = await takeOffice(store);
  const telemetry = createMemoryTelemetry();
  function lead(): readonly Reconciler[] {
    const { expiry, reconciler } = createTimekeeper(store, clock);
    const options = { clock, expiry, logger: telemetry.logger, maximumBytes: 1_000_000 };
    const repository = operations ?? createOperationRepository(store);
    return [reconciler, createOperationReconciler({ ...options, operations: repository })];
  }
  let reconcilers = lead();
  const pass = {
    term,
    view: () => assert.fail("not looked at"),
    vmIds: undefined,
    nodesChanged: true,
    turns: createTurns(clock),
  };
  return {
    store,
    term,
    clock,
    telemetry,
    changeLeader: () => void (reconcilers = lead()),
    /** Resolves with whether the request had an effect. */
    async request(project: string, operationId: string, { what = "", timeMs = clock.now() } = {}): Promise<boolean> {
      const operation = { project, operationId, requestDigest: "", timeMs };
      const request = { what, operation, codec: emptyAnswerCodec, options: undefined };
      return !(await settleOnce(store, request, (once) => store.transact(once({}, { compare: [], success: [] }))))
        .repeated;
    },
    async live(durationMs: number, periodMs: number, act: () => void = () => {}): Promise<void> {
      for (const end = clock.now() + durationMs; clock.now() < end;) {
        act();
        for (const reconciler of reconcilers) await reconciler.reconcile(pass);
        await clock.advance(periodMs);
      }
    },
  };
}

test("an operation is kept for a week, and then deleted", async () => {
  const { store, term, clock, live } = await createBench();
  const vms = createTestVms(store);
  await createImageRepository(store).create(anImage({ createTimeMs: clock.now() }));
  const request = aCreateVm({ timeMs: clock.now() });
  const { vm, answer } = await vms.create(request);
  await removeVm(store, term, vm);
  await live(OPERATION_RETENTION_MS - HOUR_MS, HOUR_MS);
  assert.deepEqual((await vms.create(request)).answer, answer);
  await live(3 * HOUR_MS, HOUR_MS);
  assert.equal((await vms.create(request)).changed, true);
});

test("an operation is kept for a week although the clock has jumped a month ahead", async () => {
  const { store, clock, live } = await createBench();
  await createImageRepository(store).create(anImage({ createTimeMs: clock.now() }));
  clock.setTime(clock.now() + 30 * DAY_MS);
  const count = async () => (await store.range(kindPrefix("operations"))).entries.length;
  await live(OPERATION_RETENTION_MS - HOUR_MS, HOUR_MS);
  assert.equal(await count(), 1);
  await live(3 * HOUR_MS, HOUR_MS);
  assert.equal(await count(), 0);
});

test("an operation is kept for a week, whatever the clock of its server showed, and whoever leads", async () => {
  const { store, clock, live, request, changeLeader } = await createBench();
  const count = async () => (await store.range(kindPrefix("operations"))).entries.length;
  const firstTimeMs = clock.now();
  await request("shop", "first");
  await live(6 * DAY_MS, HOUR_MS);
  const wrongTimesMs = [0, firstTimeMs, clock.now() + 30 * DAY_MS];
  for (const timeMs of wrongTimesMs) await request("shop", `at-${timeMs}`, { timeMs });
  await live(3 * DAY_MS, HOUR_MS);
  changeLeader();
  await live(4 * DAY_MS - HOUR_MS, HOUR_MS);
  for (const timeMs of wrongTimesMs) assert.equal(await request("shop", `at-${timeMs}`), false);
  await live(4 * HOUR_MS, HOUR_MS);
  assert.equal(await count(), 0);
});

test("a client with endless operations cannot fill the store; after it stops, all operations are kept again", async () => {
  let times: number[] = [];
  const { clock, telemetry, live } = await createBench({
    async removeOld(_term, isOld) {
      const before = times.length;
      times = times.filter((time) => !isOld({ project: "shop", timeMs: time, revision: BigInt(time) }));
      return { removed: before - times.length, remainingBytes: new Map([["shop", times.length * 1000]]) };
    },
  });
  await live(HOUR_MS, 15_000, () => times.push(...Array<number>(20).fill(clock.now())));
  assert.ok(times.length < 2000, `${times.length} records`);
  assert.match(telemetry.logs.find(({ level }) => level === "warn")?.message ?? "", /only recognized for [\d.]+ h/);
  await live(OPERATION_RETENTION_MS, HOUR_MS);
  times = [clock.now()];
  await live(OPERATION_RETENTION_MS - HOUR_MS, HOUR_MS);
  assert.equal(times.length, 1);
});

test("a project with too many operations does not shorten the time in which others can repeat theirs", async () => {
  const { live, request } = await createBench();
  for (const project of ["default", "blog"]) await request(project, "old");
  await live(HOUR_MS, PERIOD_MS);
  for (let count = 0; count < 20; count++) await request("shop", `flood-${count}`, { what: "x".repeat(100_000) });
  await live(HOUR_MS, 60_000);
  const repeated = [await request("default", "old"), await request("blog", "old"), await request("shop", "flood-0")];
  assert.deepEqual(repeated, [false, false, true]);
});
