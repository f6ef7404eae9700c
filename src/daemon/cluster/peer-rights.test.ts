import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import type { NodeObjects } from "#agent/node/node-objects.ts";
import { VolumeSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { createPeerRights } from "./peer-rights.ts";

test("a node may fetch only the version of a volume that the leader wants on it", () => {
  const files = [
    { nodeId: "next", version: 2n, state: "wanted" },
    { nodeId: "former", version: 1n, state: "complete" },
    { nodeId: "drained", version: 2n, state: "obsolete" },
  ];
  const volumes = new Map([["data", create(VolumeSchema, { assigned: { version: 2n, files } })]]);
  const rights = createPeerRights({ server: undefined }, { vms: [] }, { list: (() => volumes) as NodeObjects["list"] });
  const allowed = files.filter(({ nodeId }) => rights.needsVolume(nodeId, { volumeId: "data", version: 2 }));
  assert.deepEqual(allowed, [files[0]]);
});
