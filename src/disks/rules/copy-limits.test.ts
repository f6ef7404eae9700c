import assert from "node:assert/strict";
import { test } from "node:test";
import { requireSavedSize } from "#model/image/template.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import { requestedSnapshotsOf, withoutSnapshot, withSnapshot } from "./copy-limits.ts";
import { MAXIMUM_SNAPSHOTS } from "./vm-snapshot.ts";

const none = requestedSnapshotsOf([]);
const many = Array.from({ length: 100 }, (_, index) => `snapshot-${index}`);

test("each request counts before its node has reported it, and a repeated one counts once", () => {
  const requested = ["a", "b", "a"].reduce((before, name) => withSnapshot(before, name, []), none);
  assert.deepEqual(requested, { names: ["a", "b"], peakCount: 2 });
});

test("a user who deletes each snapshot before the next one needs room for one", () => {
  assert.equal(many.reduce((before, name) => withoutSnapshot(withSnapshot(before, name, []), name), none).peakCount, 1);
});

test("snapshots that older disks have brought back count again", () => {
  const deleted = ["a", "b"].reduce(withoutSnapshot, requestedSnapshotsOf(["a", "b"]));
  assert.equal(withSnapshot(deleted, "c", ["a", "b"]).peakCount, 3);
});

test("a node that invents snapshots gains one for each request of a user, up to the maximum", () => {
  assert.equal(withSnapshot(none, "a", many).peakCount, 1);
  assert.equal(many.reduce((before, name) => withSnapshot(before, name, many), none).peakCount, MAXIMUM_SNAPSHOTS);
});

test("a server takes no larger template than its VM can have", () => {
  const GIBIBYTE = 2 ** 30;
  const vm = { name: "web", spec: parseVmSpec({ image: "demo", memoryBytes: GIBIBYTE }), imageDiskBytes: GIBIBYTE };
  requireSavedSize(vm, 2.25 * GIBIBYTE);
  assert.throws(() => requireSavedSize(vm, 3 * GIBIBYTE), { code: "QUOTA_EXCEEDED" });
});
