import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import fc from "fast-check";
import { SearchVmsRequestSchema, VmOrder, VmState, VmTroubleKind } from "#gen/api/blixard/v1/vm_pb.ts";
import type { Vm } from "#model/vm/vm.ts";
import { doneReportOf, firstVolumesOf } from "#disks/rules/vm-volumes.ts";
import { aDiskSet } from "#test/support/placement-fixtures.ts";
import { aSpec } from "#test/support/store-fixtures.ts";
import { aStoredVm, type VmParts } from "#test/support/stored-vm.ts";
import { searchVms, summarizeVms } from "./search-vms.ts";

const among = (all: readonly Vm[]) => ({ vms: all.toReversed(), matches: () => true, turns: { end: () => undefined } });
const spec = aSpec({ image: "postgres", labels: { tier: "Back" }, network: { kind: "private", network: "shop" } });
const vms = [
  aStoredVm("db", { intent: { spec, createTimeMs: 2 }, status: { state: "stopped", nodeId: "node-2" } }),
  aStoredVm("web-1", { intent: { createTimeMs: 1 }, status: { state: "failed", nodeId: "node-2" } }),
  aStoredVm("web-2", { intent: { createTimeMs: 3 }, status: { snapshots: ["before"] } }),
];

async function search(request: MessageInitShape<typeof SearchVmsRequestSchema>): Promise<string> {
  const found = await searchVms(among(vms), create(SearchVmsRequestSchema, request));
  return `${found.vms.map(({ name }) => name).join(" ")} of ${found.matchCount}`;
}

test("VMs are found by name, image, label, ID, network, snapshots and trouble", async () => {
  assert.equal(await search({ text: " WEB" }), "web-1 web-2 of 2");
  for (const request of [{ text: "gres" }, { text: "tier=back" }, { text: "id-d" }, { network: "shop" }])
    assert.equal(await search(request), "db of 1");
  assert.equal(await search({ hasSnapshots: true }), "web-2 of 1");
  assert.equal(await search({ hasTrouble: true }), "web-1 of 1");
  assert.equal(await search({ text: "web", network: "shop" }), " of 0");
});

test("what needs attention comes first, and equal VMs stay in the order of their names", async () => {
  assert.equal(await search({ order: VmOrder.STATE }), "web-1 web-2 db of 3");
  assert.equal(await search({ order: VmOrder.NODE, descending: true }), "db web-1 web-2 of 3");
  assert.equal(await search({ order: VmOrder.AGE }), "web-2 db web-1 of 3");
  assert.equal(await search({ descending: true }), "web-2 web-1 db of 3");
});

test("a page beyond the end is the last one", async () => {
  assert.equal(await search({ pageSize: 2 }), "db web-1 of 3");
  assert.equal(await search({ pageSize: 2, page: 7 }), "web-2 of 3");
});

test("the pages have every VM once and in order, however the cache has them", async () => {
  const names = fc.uniqueArray(
    fc.nat(999).map((number) => `vm-${number}`),
    { minLength: 1, maxLength: 60, size: "max" },
  );
  await fc.assert(
    fc.asyncProperty(names, fc.integer({ min: 1, max: 9 }), async (given, pageSize) => {
      const all = among(given.map((name) => aStoredVm(name)));
      const seen: string[] = [];
      for (let page = 0; page * pageSize < given.length; page++) {
        const found = await searchVms(all, create(SearchVmsRequestSchema, { page, pageSize }));
        seen.push(...found.vms.map(({ name }) => name));
      }
      assert.deepEqual(seen, given.toSorted(new Intl.Collator("en", { numeric: true }).compare));
    }),
    { numRuns: 20 },
  );
});

test("a search has limits", async () => {
  for (const request of [{ text: "x".repeat(257) }, { pageSize: 1_001 }, { order: 9 as VmOrder }])
    await assert.rejects(search(request), { code: "INVALID_ARGUMENT" });
});

test("a summary counts the states, and has a thousand VMs with the same trouble as one", async () => {
  const lost = Array.from({ length: 1_000 }, (_, index) => aStoredVm(`x-${index}`, { status: { state: "lost" } }));
  const { states, nodeIds, troubles } = await summarizeVms(among([...vms, ...lost]));
  assert.deepEqual(
    states.map(({ state, count }) => [state, count]),
    [
      [VmState.FAILED, 1],
      [VmState.LOST, 1_000],
      [VmState.RUNNING, 1],
      [VmState.STOPPED, 1],
    ],
  );
  assert.deepEqual(nodeIds, ["node-1", "node-2"]);
  assert.deepEqual(
    troubles.map(({ kind, count, vms: first }) => [kind, count, first.length]),
    [
      [VmTroubleKind.FAILED, 1, 1],
      [VmTroubleKind.LOST, 1_000, 3],
    ],
  );
});

test("a VM has a trouble only if somebody should look at it", async () => {
  const move = {
    fromNodeId: "node-1",
    toNodeId: "node-2",
    toAddress: "",
    epoch: 2,
    timeMs: 0,
    trace: undefined,
    reason: "requested",
  } as const;
  const scrub = { timeMs: 0, differences: [{ disk: "root", bytes: 4_096 }] };
  const refusals = [{ nodeId: "node-1", reason: "insufficient_memory", message: "is full" }] as const;
  const volumes = firstVolumesOf(aSpec({ disks: [{ name: "data", sizeBytes: 2 ** 20, kind: "ephemeral" }] }));
  const reports = volumes.map((disk) => ({ ...doneReportOf(disk), problem: "it is busy" }));
  const copied = { spec: aSpec({ diskCopies: 2 }) };
  const cases: readonly (readonly [VmTroubleKind | undefined, VmParts])[] = [
    [undefined, { status: { state: "pending" } }],
    [VmTroubleKind.WAITS_FOR_NODE, { status: { state: "pending" }, placement: { refusals } }],
    [VmTroubleKind.WAITS_FOR_RESTART, { status: { nextRestartTimeMs: 1 } }],
    [VmTroubleKind.WARNING, { status: { warnings: ["no balloon"] } }],
    [VmTroubleKind.WARNING, { placement: { volumes }, status: { volumes: reports } }],
    [undefined, { placement: { migration: { ...move, failure: "it was cancelled", isCancelled: true } } }],
    [VmTroubleKind.NOT_MOVED, { placement: { migration: { ...move, failure: "node-2 is lost" } } }],
    [
      VmTroubleKind.COPIES_DIFFER,
      { placement: { diskCopy: { ...move, state: "complete", reason: "", failures: 0, scrub } } },
    ],
    [VmTroubleKind.NO_COPY, { intent: copied, placement: { diskCopy: { ...move, state: "ended" } } }],
    [undefined, { intent: copied, placement: { diskCopy: { ...move, state: "complete" } } }],
    [undefined, { placement: { diskSets: [aDiskSet({ state: "older" })] } }],
    [VmTroubleKind.UNKNOWN_DISKS, { placement: { diskSets: [aDiskSet({ state: "found" })] } }],
  ];
  for (const [kind, parts] of cases)
    assert.equal((await summarizeVms(among([aStoredVm("web", parts)]))).troubles[0]?.kind, kind, JSON.stringify(parts));
});

test("each project has its own troubles, and a summary says if it leaves some out", async () => {
  const failed = Array.from({ length: 101 }, (_, index) =>
    aStoredVm("db", { intent: { project: `team-${index}` }, status: { state: "failed" } }),
  );
  const { troubles, truncated } = await summarizeVms(among(failed));
  assert.deepEqual([troubles.length, troubles[0]?.count, truncated], [100, 1, true]);
});

test("a warning does not get the time at which its VM began to run", async () => {
  const failed = aStoredVm("db", { status: { state: "failed" } });
  const { troubles } = await summarizeVms(among([failed, aStoredVm("web", { status: { warnings: ["it is slow"] } })]));
  assert.deepEqual(
    troubles.map(({ stateTime }) => stateTime !== undefined),
    [true, false],
  );
});
