import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import type { NodeObjects } from "#agent/node/node-objects.ts";
import { VolumeSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { createPeerRights } from "./peer-rights.ts";

test("a node may fetch only the file of a volume that the leader wants on it", () => {
  const files = [
    { nodeId: "next", id: "set-2", state: "receiving" },
    { nodeId: "former", id: "set-1", state: "older" },
    { nodeId: "drained", id: "set-2", state: "obsolete" },
  ];
  const volumes = new Map([["data", create(VolumeSchema, { assigned: { diskSets: files } })]]);
  const rights = createPeerRights({ server: undefined }, { vms: [] }, { list: (() => volumes) as NodeObjects["list"] });
  const allowed = files.filter(({ nodeId }) => rights.needsVolume(nodeId, { volumeId: "data", diskSetId: "set-2" }));
  assert.deepEqual(allowed, [files[0]]);
});
