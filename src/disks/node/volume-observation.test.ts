import assert from "node:assert/strict";
import { test } from "node:test";
import { asFormer } from "#model/vm/vm-assignments.ts";
import type { DiskVolume } from "#model/vm/vm-disk.ts";
import { doneReportOf, type VolumeDisk } from "../rules/vm-volumes.ts";
import { anAssignment } from "#test/support/agent-fixtures.ts";
import { newObservation } from "#agent/state/vm-observation.ts";
import { mayRelease, volumesFollowed } from "./volume-observation.ts";

const FILE = { volumeId: "data", diskSetId: "set-2" };
const BEFORE = newObservation(0);

/** A VM whose volume is in this state, and what its node knows when it has done its part. */
function withVolume(state: DiskVolume["state"]) {
  const volume = { id: "data", slot: 0, copies: 2, state, sourceSetId: "set-1", nextSetId: "set-2", timeMs: 0 };
  const disk: VolumeDisk = { name: "data", kind: "persistent", sizeBytes: 1024, volume };
  const plain = anAssignment();
  const assignment = { ...plain, spec: { ...plain.spec, disks: [disk] } };
  const result = { reports: [doneReportOf(disk)], instanceId: undefined };
  return { assignment, after: volumesFollowed(BEFORE, assignment.spec, result, 0) };
}

test("the file of a detach can appear from its beginning until the node has released the disk", () => {
  const during = (["attached", "leaving", "released"] as const)
    .map(withVolume)
    .map(({ assignment, after }) => [mayRelease(assignment, BEFORE, FILE), mayRelease(assignment, after, FILE)]);
  assert.deepEqual(during, [
    [false, false],
    [true, true],
    [true, false],
  ]);
});

test("a detach does not hold up the deletion of other files, or of its own after the VM has left", () => {
  const { assignment } = withVolume("released");
  assert.equal(mayRelease(assignment, BEFORE, { ...FILE, diskSetId: "set-1" }), false);
  assert.equal(mayRelease(assignment, BEFORE, { ...FILE, volumeId: "logs" }), false);
  assert.equal(mayRelease(asFormer(assignment), BEFORE, FILE), false);
});
