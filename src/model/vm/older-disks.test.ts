/**
 * Goes through all orders in which nodes fail and return, copies begin, complete, end and are damaged, and the leader and
 * the nodes act on what they know. The rules of the leader are the real ones.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { changeDiskCopy, completeDiskCopy, currentDiskCopy } from "./disk-copy.ts";
import {
  addOlderDisks,
  COPY_UNUSABLE,
  type DiskFacts,
  discardDisks,
  disksToReturnTo,
  leaveDisks,
  MAXIMUM_OLDER_DISKS,
  obsoleteDisks,
  planOlderDisks,
  restoreDisks,
} from "./older-disks.ts";
import { nextEpoch } from "./vm-epoch.ts";
import { parseVmSpec } from "./vm-spec.ts";
import type { OlderDisks, VmPlacement } from "./vm-placement.ts";

const spec = parseVmSpec({
  image: "demo",
  diskCopies: 2,
  disks: [{ name: "data", sizeBytes: 1 << 20, kind: "persistent" }],
});
const placed: VmPlacement = {
  ...{ vmId: "vm", nodeId: "a", refusals: [], timeMs: 0, attempts: 1, epoch: 1, history: [], exits: [] },
  move: undefined,
};

interface Disks {
  readonly epoch: number;
  readonly hasRun: boolean;
  /** The guest's last write that they contain. Undefined: a copy that is incomplete. */
  readonly write: number | undefined;
  readonly isDamaged: boolean;
}

interface Host {
  readonly isUp: boolean;
  readonly own: Disks | undefined;
  readonly setAside: readonly Disks[];
  /** What the leader has allowed it to delete, at any earlier time. */
  readonly obsolete: readonly number[];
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

function epochOn({ placement }: World, id: string): number | undefined {
  const copy = currentDiskCopy(placement);
  return placement.nodeId === id ? placement.epoch : copy?.toNodeId === id ? copy.epoch : undefined;
}

/** The node acts on its assignment. */
function* stepsOfHost(world: World, id: string, host: Host, mistake: Mistake): Generator<World> {
  const { placement, guest, lastWrite, left } = world;
  const { own, setAside, obsolete } = host;
  const epoch = epochOn(world, id);
  const isOwner = placement.nodeId === id;
  if (own !== undefined && own.epoch !== epoch) {
    const isLost = mistake === "overwrites_with_the_new_copy" && epoch !== undefined && !isOwner;
    yield withHost(world, id, { own: undefined, setAside: isLost ? setAside : [...setAside, own] });
  } else if (own === undefined && epoch !== undefined) {
    const back = isOwner ? setAside.find((set) => set.epoch === placement.restoredEpoch) : undefined;
    const disks = { hasRun: false, write: undefined, isDamaged: false, ...back, epoch };
    yield withHost(world, id, { own: disks, setAside: setAside.filter((set) => set !== back) });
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
      const complete = changeDiskCopy(placement, { kind: "complete", epoch: own.epoch }, 0);
      yield { ...withHost(world, id, { own: { ...own, write: lastWrite } }), placement: complete, hadTwoNodes: true };
    } else if (own.write !== undefined && left.damages > 0) {
      yield {
        ...withHost(world, id, { own: { ...own, isDamaged: true } }),
        left: { ...left, damages: left.damages - 1 },
      };
    }
  }
  if (obsolete.length > 0) {
    yield withHost(world, id, { setAside: setAside.filter((set) => !obsolete.includes(set.epoch)), obsolete: [] });
  }
}

function* stepsOfLeader(world: World, mistake: Mistake): Generator<World> {
  const { placement, hosts, guest, left } = world;
  const { nodeId: from = "" } = placement;
  const isLost = hosts[from]?.isUp !== true;
  const copy = completeDiskCopy(placement);
  const reports = Object.entries(hosts).map(([nodeId, { own, setAside }]) => {
    return { nodeId, setAside, isOrphan: false, hasLeft: own === undefined && epochOn(world, nodeId) === undefined };
  });
  const state = isLost ? "lost" : ({ none: "scheduled", running: "running", unusable: "failed" } as const)[guest];
  const wanted = mistake === "takes_a_boot_as_proof" ? { diskCopies: 1 } : spec;
  const facts = { placement, spec: wanted, status: { state, hasDisks: true, readiness: undefined }, reports } as const;
  yield {
    ...world,
    placement: { ...placement, olderDisks: planOlderDisks({ ...facts, hasGoodCopy: copy !== undefined }, 0) },
  };
  for (const report of reports) yield withHost(world, report.nodeId, { obsolete: obsoleteDisks(placement, report) });
  if (isLost && copy !== undefined && hosts[copy.toNodeId]?.isUp === true) {
    const move = { fromNodeId: from, reason: "node_lost", timeMs: 0, trace: undefined } as const;
    const kept = leaveDisks(placement, spec, move, copy.toNodeId);
    const olderDisks = mistake === "deletes_after_a_failover" ? [] : kept.olderDisks;
    yield { ...world, placement: { ...placed, ...kept, olderDisks, nodeId: copy.toNodeId, epoch: copy.epoch, move } };
  }
  const back = disksToReturnTo(placement, { state, reason: COPY_UNUSABLE });
  if (back !== undefined && hosts[back.nodeId]?.isUp === true) {
    const restored = restoreDisks(placement, spec, back, { epoch: nextEpoch(placement), timeMs: 0, trace: undefined });
    yield { ...world, placement: { ...restored, history: [] }, guest: "none" };
  }
  if (state !== "running") return;
  if (currentDiskCopy(placement) !== undefined) return yield endCopy(world);
  for (const [toNodeId, { isUp }] of Object.entries(hosts)) {
    if (!isUp || toNodeId === from || left.copies === 0) continue;
    const route = { fromNodeId: from, toNodeId, toAddress: "" };
    const diskCopy = { ...route, epoch: nextEpoch(placement), state: "copying", timeMs: 0, reason: "" } as const;
    yield { ...world, placement: { ...placement, diskCopy }, left: { ...left, copies: left.copies - 1 } };
  }
}

function* followers(world: World, mistake: Mistake): Generator<World> {
  const { left, placement, guest } = world;
  yield* stepsOfLeader(world, mistake);
  for (const [id, host] of Object.entries(world.hosts)) {
    if (!host.isUp) yield withHost(world, id, { isUp: true });
    else yield* stepsOfHost(world, id, host, mistake);
    if (!host.isUp || left.crashes === 0 || epochOn(world, id) === undefined) continue;
    const ended = placement.nodeId === id ? "none" : guest;
    yield { ...withHost(world, id, { isUp: false }), guest: ended, left: { ...left, crashes: left.crashes - 1 } };
  }
}

function findLoss({ hosts, lastWrite, hadTwoNodes, placement }: World): string | undefined {
  const disks = Object.values(hosts).map(({ own, setAside }) => [...(own === undefined ? [] : [own]), ...setAside]);
  if (!disks.flat().some(({ write, isDamaged }) => write === lastWrite && !isDamaged)) return "the last write is lost";
  const holders = disks.filter((sets) => sets.some(({ write }) => write !== undefined));
  if (hadTwoNodes && holders.length < 2) return "only one node has whole disks";
  return placement.olderDisks?.some(({ isUnknown }) => isUnknown) === true ? "disks count as unknown" : undefined;
}

function search(nodeIds: readonly string[], left: World["left"], mistake: Mistake) {
  const host = (id: string): Host => {
    const own = id === "a" ? { epoch: 1, hasRun: true, write: 0, isDamaged: false } : undefined;
    return { isUp: true, own, setAside: [], obsolete: [] };
  };
  const hosts = Object.fromEntries(nodeIds.map((id) => [id, host(id)]));
  const queue: World[] = [{ placement: placed, hosts, guest: "running", lastWrite: 0, hadTwoNodes: false, left }];
  const seen = new Set<string>();
  let returns = 0;
  for (let world = queue.pop(); world !== undefined; world = queue.pop()) {
    const loss = findLoss(world);
    if (loss !== undefined) return { loss: `${loss}: ${JSON.stringify(world)}`, returns };
    if (world.placement.restoredEpoch !== undefined && world.guest === "running") returns++;
    for (const next of followers(world, mistake)) {
      const key = JSON.stringify(next);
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

test("a VM has few older disks, however often it moves: the first ones and the last ones", () => {
  let known: readonly OlderDisks[] = [];
  for (let epoch = 1; epoch < 10; epoch++) {
    known = addOlderDisks(known, { nodeId: "a", epoch, timeMs: 0, reason: "", isUnknown: false });
    assert.ok(known.length <= MAXIMUM_OLDER_DISKS);
  }
  assert.deepEqual(
    known.map(({ epoch }) => epoch),
    [1, 2, 8, 9],
  );
});

test("a user can try one set of older disks after the other, and none is deleted for that", () => {
  const sets = [1, 2, 3, 4].map((epoch) => ({ nodeId: "b", epoch, timeMs: 0, reason: "", isUnknown: false }));
  let placement: VmPlacement = { ...placed, epoch: 5, olderDisks: sets, earlierEpochs: [4, 3, 2, 1] };
  for (const set of sets) {
    placement = restoreDisks(placement, spec, set, { epoch: nextEpoch(placement), timeMs: 0, trace: undefined });
    const setAside = sets.map(({ epoch }) => ({ epoch, hasRun: true }));
    assert.deepEqual(obsoleteDisks(placement, { nodeId: "b", setAside }), []);
  }
});

test("disks on which a guest ran without a record in the store stay until a user deletes them", () => {
  const report = { nodeId: "b", setAside: [{ epoch: 2, hasRun: true }], hasLeft: true, isOrphan: false };
  const status = { state: "running", hasDisks: true, readiness: undefined } as const;
  const plan = (placement: VmPlacement): VmPlacement => {
    const facts: DiskFacts = { placement, spec, status, hasGoodCopy: true, reports: [report] };
    return { ...placement, olderDisks: planOlderDisks(facts, 0) };
  };
  assert.deepEqual(obsoleteDisks(placed, report), []);
  // The restored store gives the same epoch to a placement on another node.
  const later = plan({ ...plan(placed), epoch: 3, earlierEpochs: [2, 1] });
  const [unknown = assert.fail("they are shown")] = later.olderDisks ?? [];
  assert.deepEqual([unknown.isUnknown, obsoleteDisks(later, report)], [true, []]);
  assert.deepEqual(obsoleteDisks(plan(discardDisks(later, unknown)), report), [2]);
});
