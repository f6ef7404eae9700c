/**
 * Goes through all orders in which nodes fail and return, copies begin, complete, end and are damaged, and the leader and
 * the nodes act on what they know. The rules of the leader are the real ones.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { intentOf } from "#test/support/cache-scene.ts";
import { aDiskSet, aPlacement, diskSetId } from "#test/support/placement-fixtures.ts";
import { aStatus } from "#test/support/store-fixtures.ts";
import { changeDiskCopy, completeDiskCopy, currentDiskCopy } from "./disk-copy.ts";
import { COPY_UNUSABLE, disksToReturnTo, followDiskReports, olderDisksOf, successorOf } from "./vm-disk-sets.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import { nextEpoch, type VmMove, type VmPlacement } from "#model/vm/vm-placement.ts";
import { type DiskSet, planDeletions, purgeDiskSet, type Successor } from "./disk-set.ts";
import { liveDisksOn, moveVm } from "#model/vm/move-vm.ts";
import { completePlacement } from "#model/vm/vm-assignments.ts";
import type { DiskSetReport } from "#model/vm/vm.ts";

const spec = parseVmSpec({
  image: "demo",
  diskCopies: 2,
  disks: [{ name: "data", sizeBytes: 1 << 20, kind: "persistent" }],
});
const NOW = 1000;
const proven: Successor = { goodCopies: 2, wantedCopies: 2, isUsable: true };
const unproven: Successor = { ...proven, isUsable: false };
const intent = { ...intentOf("vm-1", 1), spec };
const placed = aPlacement({ nodeId: "a", diskSets: [aDiskSet({ nodeId: "a" })] });

interface Disks {
  readonly id: string;
  readonly hasRun: boolean;
  /** The guest's last write that they contain. Undefined: a copy that is incomplete. */
  readonly write: number | undefined;
  readonly isDamaged: boolean;
}

interface Host {
  readonly isUp: boolean;
  readonly own: Disks | undefined;
  readonly idle: readonly Disks[];
  /** What the leader has allowed it to delete, at any earlier time. */
  readonly obsolete: readonly string[];
}

interface World {
  readonly placement: VmPlacement;
  readonly hosts: Readonly<Record<string, Host>>;
  readonly guest: "none" | "running" | "unusable";
  readonly lastWrite: number;
  readonly hadTwoNodes: boolean;
  readonly left: { readonly crashes: number; readonly copies: number; readonly damages: number };
}

/** Mistakes that the search must find. */
type Mistake = "deletes_after_a_failover" | "takes_a_boot_as_proof" | "overwrites_with_the_new_copy" | undefined;

function withHost(world: World, id: string, change: Partial<Host>): World {
  const host = world.hosts[id] ?? assert.fail(`there is no host ${id}`);
  return { ...world, hosts: { ...world.hosts, [id]: { ...host, ...change } } };
}

function endCopy(world: World): World {
  const change = { kind: "ended", epoch: world.placement.epoch, reason: "" } as const;
  return { ...world, placement: changeDiskCopy(world.placement, change, 0) };
}

/** A node says this about all its sets but the one that it uses. */
function reportOf(placement: VmPlacement, nodeId: string, { own, idle }: Pick<Host, "own" | "idle">) {
  const reports = new Map<string, DiskSetReport>();
  for (const { id } of setsOn(placement, nodeId)) reports.set(id, { id, state: "missing", hasRun: false });
  if (own !== undefined) reports.set(own.id, { id: own.id, state: "active", hasRun: own.hasRun });
  reports.delete(liveDisksOn(placement, nodeId)?.id ?? "");
  for (const { id, hasRun } of idle) reports.set(id, { id, state: "idle", hasRun });
  const hasDisks = own !== undefined && !reports.has(own.id);
  return { ...aStatus({ epoch: placement.epoch, hasDisks, diskSets: [...reports.values()] }), nodeId };
}

function setsOn({ diskSets }: VmPlacement, nodeId: string): readonly DiskSet[] {
  return diskSets.filter((set) => set.nodeId === nodeId);
}

function obsoleteOn(placement: VmPlacement, nodeId: string): readonly string[] {
  return setsOn(placement, nodeId).flatMap(({ id, state }) => (state === "obsolete" ? [id] : []));
}

function withDeletions(placement: VmPlacement, successor: Successor): VmPlacement {
  const hasExpired = ({ expiry }: DiskSet): boolean =>
    expiry?.state === "kept" ? expiry.timeMs <= NOW : expiry !== undefined;
  return { ...placement, diskSets: planDeletions(placement.diskSets, successor, NOW, hasExpired) };
}

/** The epoch serves as the time, so that each move has its own. */
function moveTo(placement: VmPlacement, disks: DiskSet, reason: VmMove["reason"], epoch = nextEpoch(placement)) {
  const move = { fromNodeId: placement.nodeId ?? "", reason, timeMs: epoch, trace: undefined };
  return { ...moveVm(placement, { nodeId: disks.nodeId, disks, epoch, timeMs: epoch, move }, undefined), history: [] };
}

/** The node acts on its assignment. */
function* stepsOfHost(world: World, id: string, host: Host, mistake: Mistake): Generator<World> {
  const { placement, guest, lastWrite, left } = world;
  const { own, idle, obsolete } = host;
  const setId = liveDisksOn(placement, id)?.id;
  const isOwner = placement.nodeId === id;
  if (own !== undefined && own.id !== setId) {
    const isLost = mistake === "overwrites_with_the_new_copy" && setId !== undefined && !isOwner;
    yield withHost(world, id, { own: undefined, idle: isLost ? idle : [...idle, own] });
  } else if (own === undefined && setId !== undefined) {
    const back = idle.find((set) => set.id === setId);
    const disks = { hasRun: false, write: undefined, isDamaged: false, ...back, id: setId };
    yield withHost(world, id, { own: disks, idle: idle.filter((set) => set !== back) });
  } else if (own !== undefined && isOwner && guest === "none") {
    if (own.isDamaged) yield { ...world, guest: "unusable" };
    else {
      assert.equal(own.write, lastWrite, "the VM starts without its last write");
      const written = withHost(endCopy(world), id, { own: { ...own, hasRun: true, write: lastWrite + 1 } });
      yield { ...written, guest: "running", lastWrite: lastWrite + 1 };
    }
  } else if (own !== undefined && !isOwner) {
    if (own.isDamaged) yield endCopy(world);
    else if (own.write === undefined && guest === "running") {
      const complete = changeDiskCopy(placement, { kind: "complete", epoch: placement.diskCopy?.epoch ?? 0 }, 0);
      yield { ...withHost(world, id, { own: { ...own, write: lastWrite } }), placement: complete, hadTwoNodes: true };
    } else if (own.write !== undefined && left.damages > 0) {
      yield {
        ...withHost(world, id, { own: { ...own, isDamaged: true } }),
        left: { ...left, damages: left.damages - 1 },
      };
    }
  }
  if (obsolete.length > 0) {
    yield withHost(world, id, { idle: idle.filter((set) => !obsolete.includes(set.id)), obsolete: [] });
  }
}

function* stepsOfLeader(world: World, mistake: Mistake): Generator<World> {
  const { placement, hosts, guest, left } = world;
  const { nodeId: from = "" } = placement;
  const isLost = hosts[from]?.isUp !== true;
  const copy = completeDiskCopy(placement);
  const state = isLost ? "lost" : ({ none: "scheduled", running: "running", unusable: "failed" } as const)[guest];
  const successor = successorOf({ intent, placement, status: aStatus({ state }) }, copy !== undefined);
  const judged = mistake === "takes_a_boot_as_proof" ? { ...successor, wantedCopies: 1 } : successor;
  const reported = Object.entries(hosts).reduce(
    (next, [id, host]) => followDiskReports(next, reportOf(placement, id, host), { isDeleted: false, timeMs: 0 }),
    placement,
  );
  yield { ...world, placement: withDeletions(reported, judged) };
  for (const id of Object.keys(hosts)) yield withHost(world, id, { obsolete: obsoleteOn(placement, id) });
  if (isLost && copy !== undefined && hosts[copy.toNodeId]?.isUp === true) {
    const disks = liveDisksOn(placement, copy.toNodeId) ?? assert.fail("the copy has no record");
    const moved = moveTo(placement, disks, "node_lost", copy.epoch);
    yield { ...world, placement: mistake === "deletes_after_a_failover" ? withDeletions(moved, proven) : moved };
  }
  const back = disksToReturnTo(placement, { state, reason: COPY_UNUSABLE });
  if (back !== undefined && hosts[back.nodeId]?.isUp === true) {
    yield { ...world, placement: moveTo(placement, back, "older_disks"), guest: "none" };
  }
  if (state !== "running") return;
  if (currentDiskCopy(placement) !== undefined) return yield endCopy(world);
  for (const [toNodeId, { isUp }] of Object.entries(hosts)) {
    if (!isUp || toNodeId === from || left.copies === 0) continue;
    const route = { fromNodeId: from, toNodeId, toAddress: "" };
    const diskCopy = { ...route, epoch: nextEpoch(placement), state: "copying", timeMs: 0, reason: "" } as const;
    yield {
      ...world,
      placement: completePlacement(intent, { ...placement, diskCopy }, 0),
      left: { ...left, copies: left.copies - 1 },
    };
  }
}

function* followers(world: World, mistake: Mistake): Generator<World> {
  const { left, placement, guest } = world;
  yield* stepsOfLeader(world, mistake);
  for (const [id, host] of Object.entries(world.hosts)) {
    if (!host.isUp) yield withHost(world, id, { isUp: true });
    else yield* stepsOfHost(world, id, host, mistake);
    if (!host.isUp || left.crashes === 0 || liveDisksOn(placement, id) === undefined) continue;
    const ended = placement.nodeId === id ? "none" : guest;
    yield { ...withHost(world, id, { isUp: false }), guest: ended, left: { ...left, crashes: left.crashes - 1 } };
  }
}

function findLoss({ hosts, lastWrite, hadTwoNodes, placement }: World): string | undefined {
  const disks = Object.values(hosts).map(({ own, idle }) => [...(own === undefined ? [] : [own]), ...idle]);
  if (!disks.flat().some(({ write, isDamaged }) => write === lastWrite && !isDamaged)) return "the last write is lost";
  const holders = disks.filter((sets) => sets.some(({ write }) => write !== undefined));
  if (hadTwoNodes && holders.length < 2) return "only one node has whole disks";
  return placement.diskSets.some(({ state }) => state === "found") ? "disks count as unknown" : undefined;
}

/** Reasons are only shown, and the order of the sets matters only if there are more than here. */
function keyOf(world: World): string {
  const diskSets = world.placement.diskSets.map((set) => [set.id, set.state, set.timeMs, set.hasRun].join()).toSorted();
  return JSON.stringify({ ...world, placement: { ...world.placement, diskSets } });
}

function search(nodeIds: readonly string[], left: World["left"], mistake: Mistake) {
  const host = (id: string): Host => {
    const own = id === "a" ? { id: diskSetId(1), hasRun: true, write: 0, isDamaged: false } : undefined;
    return { isUp: true, own, idle: [], obsolete: [] };
  };
  const hosts = Object.fromEntries(nodeIds.map((id) => [id, host(id)]));
  const queue: World[] = [{ placement: placed, hosts, guest: "running", lastWrite: 0, hadTwoNodes: false, left }];
  const seen = new Set<string>();
  let returns = 0;
  for (let world = queue.pop(); world !== undefined; world = queue.pop()) {
    const loss = findLoss(world);
    if (loss !== undefined) return { loss: `${loss}: ${JSON.stringify(world)}`, returns };
    if (world.placement.move?.reason === "older_disks" && world.guest === "running") returns++;
    for (const next of followers(world, mistake)) {
      const key = keyOf(next);
      if (!seen.has(key)) queue.push(next);
      seen.add(key);
    }
  }
  return { loss: undefined, returns };
}

const twoNodes = [["a", "b"], { crashes: 2, copies: 3, damages: 1 }] as const;
const threeNodes = [["a", "b", "c"], { crashes: 2, copies: 2, damages: 1 }] as const;

for (const [nodeIds, left] of [twoNodes, threeNodes]) {
  test(`with ${nodeIds.length} nodes, no order of failures loses a write, or the last whole disks on a second node`, () => {
    const { loss, returns } = search(nodeIds, left, undefined);
    assert.equal(loss, undefined);
    assert.ok(returns > 0, "the VM never went back to its older disks");
  });
}

for (const mistake of ["deletes_after_a_failover", "takes_a_boot_as_proof", "overwrites_with_the_new_copy"] as const) {
  test(`the search notices a cluster that ${mistake.replaceAll("_", " ")}`, () => {
    assert.notEqual(search(...twoNodes, mistake).loss, undefined);
  });
}

function afterFailovers(count: number): VmPlacement {
  let placement = placed;
  for (let number = 2; number < count + 2; number++) {
    const copy = aDiskSet({ id: diskSetId(number), nodeId: placement.nodeId === "a" ? "b" : "a" });
    const copied = { ...placement, diskSets: [...placement.diskSets, copy] };
    placement = withDeletions(moveTo(copied, copy, "node_lost"), unproven);
  }
  return placement;
}

test("a VM has few older disks, however often it moves: the first ones and the last ones", () => {
  assert.deepEqual(
    olderDisksOf(afterFailovers(20)).map(({ id }) => id),
    [1, 2, 3, 4, 17, 18, 19, 20].map(diskSetId),
  );
});

test("a user can try one set of older disks after the other, and none is deleted for that", () => {
  let placement = afterFailovers(8);
  for (const set of olderDisksOf(placement)) {
    placement = withDeletions(moveTo(placement, set, "older_disks"), unproven);
    assert.equal(liveDisksOn(placement, placement.nodeId)?.id, set.id);
    assert.equal(olderDisksOf(placement).length, 8);
  }
});

test("disks on which a guest ran without a record in the store stay until a user deletes them", () => {
  const disks = { id: diskSetId(2), hasRun: true, write: 1, isDamaged: false };
  function plan(placement: VmPlacement): VmPlacement {
    const report = reportOf(placement, "b", { own: undefined, idle: [disks] });
    return withDeletions(followDiskReports(placement, report, { isDeleted: false, timeMs: 0 }), proven);
  }
  // A recovered store knows nothing of them, or knows them as a copy.
  const copies = (["older", "abandoned", "obsolete"] as const).map((state) => [
    aDiskSet({ id: disks.id, nodeId: "b", state, hasRun: false }),
  ]);
  for (const known of [[], ...copies]) {
    const later = plan(plan({ ...placed, diskSets: [...placed.diskSets, ...known] }));
    const [found = assert.fail("they are shown")] = olderDisksOf(later);
    assert.deepEqual([found.state, obsoleteOn(later, "b")], ["found", []]);
    const purged = { ...later, diskSets: [...placed.diskSets, purgeDiskSet(found)] };
    assert.deepEqual(obsoleteOn(plan(plan(purged)), "b"), [disks.id]);
  }
});
