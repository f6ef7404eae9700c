import assert from "node:assert/strict";
import { test } from "node:test";
import { GUEST_ARRIVING, GUEST_SENT } from "#model/vm/vm-migration.ts";
import { FROZEN_WARNING, PAUSED, type Vm, type VmStatus, vmStates } from "#model/vm/vm.ts";
import { createStoreTables } from "#store/cache/store-tables.ts";
import { intentOf } from "#test/support/cache-scene.ts";
import { aPlacement } from "#test/support/placement-fixtures.ts";
import { aStatus } from "#test/support/store-fixtures.ts";
import { findVmProblems } from "./find-vm-problems.ts";

const MINUTE_MS = 60_000;
const { stateTimeMs: SINCE_MS } = aStatus();
const { view } = createStoreTables(() => 0);

function vmWith(status: Partial<VmStatus>, intent: Partial<Vm["intent"]> = {}): Vm {
  return { intent: { ...intentOf("vm-1", 1), ...intent }, placement: aPlacement(), status: aStatus(status) };
}

function findAfter(elapsedMs: number, vm: Vm) {
  const survey = { view, nowMs: SINCE_MS + elapsedMs, projects: [], isRecovering: false, isOpen: () => false };
  return findVmProblems(survey, vm);
}

test("every state in which a VM does not serve becomes a failure if it lasts", () => {
  const silent = vmStates.filter((state) =>
    findAfter(60 * MINUTE_MS, vmWith({ state })).every(({ severity }) => severity !== "failure"),
  );
  assert.deepEqual(silent, ["running", "migrating"]);
});

test("any guest that stands still without a request is a failure within a minute, also a member or a run", () => {
  const standstills: readonly Partial<VmStatus>[] = [
    ...["disk_full", "disk_error", GUEST_SENT, PAUSED, "of a later release"].map(
      (reason) => ({ state: "paused", reason }) as const,
    ),
    { state: "migrating", reason: GUEST_ARRIVING },
    ...(["starting", "running", "migrating", "paused", "stopping"] as const).map((state) => ({
      state,
      warnings: [FROZEN_WARNING],
    })),
  ];
  const owners = [undefined, ...["group", "job"].map((kind) => ({ kind, id: "id", name: "web", version: 1 }))];
  for (const status of standstills) {
    for (const owner of owners) {
      const found = findAfter(0, vmWith(status, { owner })).map(({ kind, graceMs }) => [kind, graceMs < MINUTE_MS]);
      assert.deepEqual(found, [["down", true]], JSON.stringify({ status, owner }));
    }
  }
});

test("a pause on request, a boot, a shutdown and a guest that has powered itself off are no problems", () => {
  const finished = { state: "stopped", completion: { generation: 1, cause: "shutdown" } } as const;
  const vms = [
    vmWith({ state: "paused", reason: PAUSED }, { desiredState: "paused" }),
    ...[{ state: "starting" } as const, { state: "stopping" } as const, finished].map((status) => vmWith(status)),
  ];
  for (const vm of vms) assert.deepEqual(findAfter(1000, vm), []);
});

test("a VM that stays stopped after its host has shut down is a problem", () => {
  const vm = vmWith({ state: "stopped", completion: { generation: 1, cause: "host_shutdown" } });
  assert.match(findAfter(0, vm)[0]?.title ?? "", /has ended with its host$/);
});
