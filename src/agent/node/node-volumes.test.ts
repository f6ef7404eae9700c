import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { VolumeSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { createVolumeSender, type NodeVolumesOptions } from "./node-volumes.ts";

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
