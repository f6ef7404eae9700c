import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { type VmDiskCopySchema, VmSchema, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { judgeVm } from "../../../vm/wait-for-vm.ts";

type Copy = Omit<MessageInitShape<typeof VmDiskCopySchema>, "$typeName" | "$unknown">;

const [earlier, asked, later] = [timestampFromMs(1000), timestampFromMs(2000), timestampFromMs(3000)];
const aVm = (copy: Copy, state: VmState = VmState.RUNNING) =>
  create(VmSchema, { name: "db", status: { state }, diskCopy: { state: "complete", time: earlier, ...copy } as never });

test("`vm scrub --wait` waits for a new result, and fails if the copies differ or cannot be compared", () => {
  const before = { scrub: { time: earlier } };
  const judge = (copy: Copy, state?: VmState) =>
    judgeVm("scrubbed", aVm(copy, state), aVm({ ...before, scrubRequestTime: asked }));
  assert.equal(judge(before).kind, "waiting");
  assert.equal(judge({ scrub: { time: later }, scrubRequestTime: asked }).kind, "waiting");
  assert.equal(judge({ scrub: { time: later } }).kind, "reached");
  assert.equal(judge({ state: "ended" }).kind, "failed");
  assert.equal(judge(before, VmState.STOPPED).kind, "failed");
  const differs = judge({ scrub: { time: later, differences: [{ disk: "data", bytes: 8192n }] } });
  assert.match(differs.kind === "failed" ? differs.error.message : "", /8 ?KiB of disk data differ/);
});

test("`vm scrub --repair --wait` waits until the next copy is complete", () => {
  const judge = (copy: Copy) => judgeVm("repaired", aVm(copy), aVm({ state: "ended", time: asked })).kind;
  assert.deepEqual(
    [judge({}), judge({ state: "copying", time: later }), judge({ time: later })],
    ["waiting", "waiting", "reached"],
  );
});
