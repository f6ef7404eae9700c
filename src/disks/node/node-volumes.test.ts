import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { VolumeSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import type { VolumeFile } from "../rules/vm-volumes.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { createVolumeSender, followVolumeFiles, type NodeVolumesOptions } from "./node-volumes.ts";

test("a node may fetch a volume only while the leader wants a new file on it", () => {
  const diskSets = [
    { nodeId: "next", id: "set-2", state: "receiving" },
    { nodeId: "former", id: "set-1", state: "older" },
    { nodeId: "drained", id: "set-2", state: "obsolete" },
  ];
  const volumes = new Map([["data", create(VolumeSchema, { metadata: { name: "data" }, assigned: { diskSets } })]]);
  let transfers = 0;
  const options = { objects: { list: () => volumes }, tasks: { run: () => transfers++ } };
  const open = createVolumeSender(options as unknown as NodeVolumesOptions);

  for (const nodeId of ["former", "drained", "stranger"]) {
    assert.throws(() => open("data", nodeId), { code: "PERMISSION_DENIED" }, nodeId);
  }
  assert.throws(() => open("unknown", "next"), { code: "PERMISSION_DENIED" });
  open("data", "next").destroy();
  assert.equal(transfers, 1);
});

test("a node removes what a transfer has left of an older file before the cluster forgets that file", async () => {
  const diskSets = ["complete", "partial"].map((id) => ({
    nodeId: "own",
    id,
    state: "older",
    hasData: id === "complete",
  }));
  const after = create(VolumeSchema, { metadata: { id: "data" }, assigned: { diskSets } });
  const removed: string[] = [];
  const reported = Promise.withResolvers<readonly string[]>();
  async function* subscribe() {
    yield [{ kind: "volume", id: "data", after }];
    await reported.promise;
  }
  const options = {
    nodeId: "own",
    objects: { list: () => new Map([["data", after]]), subscribe },
    files: {
      has: async ({ diskSetId }: VolumeFile) => diskSetId === "complete",
      removePartial: async ({ diskSetId }: VolumeFile) => removed.push(diskSetId),
    },
    mayMakeFile: () => false,
    controlPlane: { changeVolume: async () => reported.resolve([...removed]) },
    clock: createManualClock(),
    tasks: strictTasks(),
  };
  await followVolumeFiles(options as unknown as NodeVolumesOptions, new AbortController().signal);
  assert.deepEqual(await reported.promise, ["partial"]);
});
