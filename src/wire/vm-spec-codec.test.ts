import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { VmNetworkSchema, VmSpecSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { requestFieldName, vmFieldEntries } from "#model/vm/vm-fields.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import { vmSpecFromMessage, vmSpecToMessage } from "./vm-spec-codec.ts";

test("an unknown kind of network from a newer version is passed on and not treated as none", () => {
  const message = create(VmSpecSchema, { network: create(VmNetworkSchema) });
  assert.ok(message.network !== undefined);
  message.network.$unknown = [{ no: 9, wireType: 2, data: Uint8Array.of(0) }];
  const back = vmSpecToMessage(vmSpecFromMessage(message));
  assert.deepEqual(back.network?.$unknown, message.network.$unknown);
});

test("a missing field of a spec has its default", () => {
  assert.deepEqual(vmSpecFromMessage(create(VmSpecSchema, { image: "demo" })), parseVmSpec({ image: "demo" }));
  const persistent = create(VmSpecSchema, { disks: [{ name: "data", kind: { case: "persistent", value: {} } }] });
  assert.equal(vmSpecFromMessage(persistent).onNodeLoss, "hold");
});

test("messages have exactly the fields of a VM", () => {
  const wire = VmSpecSchema.fields.map((field) => field.localName);
  const table = vmFieldEntries.map(([name]) => requestFieldName(name));
  assert.deepEqual(wire.toSorted(), [...table, "credentialMarks"].toSorted());
});
