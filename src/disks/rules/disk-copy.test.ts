/**
 * Goes through all orders in which a guest, the copy of its disks, crashes, late requests and lost answers can follow
 * each other. The rules of the store are the real ones.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { aPlacement } from "#test/support/placement-fixtures.ts";
import {
  acceptsDiskCopyChange,
  changeDiskCopy,
  completeDiskCopy,
  currentDiskCopy,
  type DiskCopyChange,
  nextScrubTimeMs,
} from "./disk-copy.ts";
import { nextEpoch, type VmDiskCopy, type VmPlacement } from "#model/vm/vm-placement.ts";

interface World {
  readonly placement: VmPlacement;
  /** What the first node knows of the copy. */
  readonly told: VmDiskCopy | undefined;
  readonly guest: "none" | "runs";
  /** QEMU sends the writes of the guest to this copy. `ready`: it has all data. */
  readonly mirror: { readonly epoch: number; readonly isReady: boolean } | undefined;
  /** The last copy that has all acknowledged writes of the guest. */
  readonly wholeEpoch: number | undefined;
  /** Why the node asks the store to end the copy. */
  readonly asks: "start" | "let_go" | undefined;
  /** On their way to the store. They may arrive late. */
  readonly requests: readonly DiskCopyChange[];
  readonly startsLeft: number;
  readonly copiesLeft: number;
  readonly crashesLeft: number;
}

/** Mistakes that the search must find. */
type Mistake = "starts_without_asking" | "lets_go_without_asking" | "uses_epochs_again" | undefined;

const NODE = "a";
const ENDED: DiskCopyChange = { kind: "ended", epoch: 1, reason: "it ended" };
const start: World = {
  placement: aPlacement({ nodeId: NODE }),
  ...{ told: undefined, guest: "none", mirror: undefined, wholeEpoch: undefined, asks: undefined, requests: [] },
  ...{ startsLeft: 3, copiesLeft: 3, crashesLeft: 1 },
};

function send(world: World, request: DiskCopyChange): World {
  const isSent = world.requests.some((other) => JSON.stringify(other) === JSON.stringify(request));
  return isSent ? world : { ...world, requests: [...world.requests, request].toSorted((a, b) => a.epoch - b.epoch) };
}

/** The node may do what it has asked for. */
function act(world: World): World {
  const { asks, startsLeft } = world;
  if (asks === "start") return { ...world, asks: undefined, guest: "runs", startsLeft: startsLeft - 1 };
  return { ...world, asks: undefined, mirror: undefined };
}

function* followers(world: World, mistake: Mistake): Generator<World> {
  const { placement, told, guest, mirror, asks, requests, copiesLeft, crashesLeft } = world;
  // The leader begins a copy.
  if (guest === "runs" && currentDiskCopy(placement) === undefined && copiesLeft > 0) {
    const epoch = mistake === "uses_epochs_again" ? 2 : nextEpoch(placement);
    const route = { fromNodeId: NODE, toNodeId: "b", toAddress: "" };
    const diskCopy = { ...route, epoch, state: "copying", timeMs: 0, reason: "" } as const;
    yield { ...world, placement: { ...placement, diskCopy }, copiesLeft: copiesLeft - 1 };
  }
  if (told !== placement.diskCopy) yield { ...world, told: placement.diskCopy };
  // The node starts the guest, and copies its disks.
  if (guest === "none" && asks === undefined && world.startsLeft > 0) {
    yield mistake === "starts_without_asking" ? act({ ...world, asks: "start" }) : { ...world, asks: "start" };
  }
  if (guest === "runs" && asks === undefined) {
    const wanted = told?.state === "ended" ? undefined : told?.epoch;
    if (mirror === undefined && wanted !== undefined) {
      yield { ...world, mirror: { epoch: wanted, isReady: false } };
    }
    if (mirror !== undefined && mirror.epoch !== wanted) yield { ...world, mirror: undefined };
    if (mirror?.isReady === false) yield { ...world, mirror: { ...mirror, isReady: true } };
    if (mirror?.isReady === true) yield send(world, { kind: "complete", epoch: mirror.epoch });
    if (mirror !== undefined) {
      yield mistake === "lets_go_without_asking" ? { ...world, mirror: undefined } : { ...world, asks: "let_go" };
    }
  }
  if (asks !== undefined) yield send(world, ENDED);
  // Requests arrive in any order. Their answers may be lost, and then the node asks again.
  for (const request of requests) {
    const next = changeDiskCopy(placement, request, 0);
    const arrived = { ...world, placement: next, requests: requests.filter((other) => other !== request) };
    yield arrived;
    if (asks !== undefined && request.kind === "ended" && acceptsDiskCopyChange(next, NODE, request))
      yield act(arrived);
  }
  // The hypervisor or the daemon ends. Requests that were sent may still arrive.
  if (guest === "runs") yield { ...world, guest: "none", mirror: undefined, asks: undefined };
  if (crashesLeft > 0) yield { ...world, asks: undefined, told: placement.diskCopy, crashesLeft: crashesLeft - 1 };
}

/** The guest writes all the time. */
function write(world: World): World {
  if (world.guest === "none") return world;
  return { ...world, wholeEpoch: world.mirror?.isReady === true ? world.mirror.epoch : undefined };
}

/** Undefined: the VM never starts from an incomplete copy. */
function findLoss(mistake: Mistake): { readonly story: string | undefined; readonly completed: number } {
  const seen = new Set([JSON.stringify(start)]);
  const queue = [{ world: start, path: [] as readonly string[] }];
  let completed = 0;
  for (let step = queue.pop(); step !== undefined; step = queue.pop()) {
    const { placement, guest, mirror, wholeEpoch, asks } = step.world;
    const path = [...step.path, JSON.stringify({ guest, mirror, asks, wholeEpoch, copy: placement.diskCopy })];
    const copy = completeDiskCopy(placement);
    if (copy !== undefined) completed++;
    if (copy !== undefined && copy.epoch !== wholeEpoch) return { story: path.join("\n"), completed };
    for (const next of followers(step.world, mistake)) {
      const world = write(next);
      const key = JSON.stringify(world);
      if (!seen.has(key)) queue.push({ world, path });
      seen.add(key);
    }
  }
  return { story: undefined, completed };
}

test("in every order of steps, crashes and lost answers, a copy that counts as complete has all writes", () => {
  const { story, completed } = findLoss(undefined);
  assert.equal(story, undefined);
  assert.ok(completed > 100, `only ${completed} states have a complete copy`);
});

for (const mistake of ["starts_without_asking", "lets_go_without_asking", "uses_epochs_again"] as const) {
  test(`the search notices a node that ${mistake.replaceAll("_", " ")}`, () => {
    assert.notEqual(findLoss(mistake).story, undefined);
  });
}

test("a copy that is dated in the future is compared one interval after its node has learned of it", () => {
  const copy = { fromNodeId: "a", toNodeId: "b", toAddress: "b:1", epoch: 2, state: "complete", reason: "" } as const;
  const nextMs = (timeMs: number) => nextScrubTimeMs({ ...copy, timeMs }, 1000, { nowMs: 500, knownSinceMs: 300 });
  assert.deepEqual([nextMs(100), nextMs(86_400_000)], [1100, 1300]);
});
