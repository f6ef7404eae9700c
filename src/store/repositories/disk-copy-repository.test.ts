import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import { completeDiskCopy, type DiskCopyChange } from "#model/vm/disk-copy.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import { anAssignment } from "#test/support/agent-fixtures.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { createDiskCopyRepository, type DiskCopyRepository } from "./disk-copy-repository.ts";
import { assignmentKey, placementKey } from "../kv/keys.ts";
import type { KeyValueStore } from "../kv/key-value-store.ts";
import { assignmentCodec, placementCodec } from "../records/placement-codec.ts";

const COMPLETE: DiskCopyChange = { kind: "complete", epoch: 2 };
const ENDED: DiskCopyChange = { kind: "ended", epoch: 1, reason: "the guest was started again" };
const diskCopy = {
  ...{ fromNodeId: "node-1", toNodeId: "node-2", toAddress: "node-2:7001", epoch: 2, timeMs: 0, reason: "" },
  state: "copying",
} as const;
const { vmId } = anAssignment();

describe("the records of a disk copy", () => {
  let store: KeyValueStore;
  let copies: DiskCopyRepository;

  beforeEach(async () => {
    store = createMemoryKeyValueStore({ clock: createManualClock() });
    copies = createDiskCopyRepository(store);
    const placement: VmPlacement = {
      ...{ vmId, nodeId: "node-1", refusals: [], timeMs: 0, attempts: 1, epoch: 1, history: [], exits: [] },
      ...{ move: undefined, diskCopy },
    };
    const assignment = anAssignment({ diskCopy });
    await store.transact({
      compare: [],
      success: [
        { kind: "put", key: placementKey(vmId), value: placementCodec.encode(placement) },
        { kind: "put", key: assignmentKey("node-1", vmId), value: assignmentCodec.encode(assignment) },
      ],
    });
  });

  const change = (by: DiskCopyChange, nodeId = "node-1") => copies.change({ vmId, nodeId, change: by, timeMs: 5 });

  async function stored() {
    const placement = await store.get(placementKey(vmId));
    const assignment = await store.get(assignmentKey("node-1", vmId));
    assert.ok(placement !== undefined && assignment !== undefined);
    return { placement: placementCodec.decode(placement).value, assignment: assignmentCodec.decode(assignment).value };
  }

  test("only the VM's node changes its copy, and both of its records agree", async () => {
    assert.equal(await change(COMPLETE, "node-2"), false);
    assert.equal(await change(ENDED, "node-2"), false);
    assert.equal(await change(COMPLETE), true);
    assert.equal(await change(COMPLETE), true, "it may be repeated");
    const complete = await stored();
    assert.equal(completeDiskCopy(complete.placement)?.timeMs, 5);
    assert.deepEqual(complete.assignment.diskCopy, complete.placement.diskCopy);
  });

  test("a late request does not bring back a copy that has ended", async () => {
    assert.equal(await change(ENDED), true);
    assert.equal(await change(COMPLETE), false);
    const { placement, assignment } = await stored();
    assert.deepEqual([placement.diskCopy?.state, assignment.diskCopy?.state], ["ended", "ended"]);
    assert.equal(await change({ ...ENDED, epoch: 2 }), false, "the node does not have this placement");
  });

  test("after a recovery of the cluster, no copy counts as complete", async () => {
    await change(COMPLETE);
    await copies.endAll("the cluster was recovered", 9);
    const { diskCopy: copy } = (await stored()).placement;
    assert.deepEqual([copy?.state, copy?.timeMs, copy?.reason], ["ended", 9, "the cluster was recovered"]);
  });
});
