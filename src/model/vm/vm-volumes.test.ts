import assert from "node:assert/strict";
import { test } from "node:test";
import { type DiskVolume, diskVolumeStates, type VmDisk } from "./vm-disk.ts";
import { areVolumesSettled, volumesKeyOf } from "./vm-volumes.ts";

function disk(name: string, state: DiskVolume["state"]): VmDisk {
  const volume = { id: name, slot: 1, copies: 1, state, version: 0, timeMs: 1 };
  return { name, sizeBytes: 1024 ** 2, kind: "persistent", volume };
}

const isSettled = (wanted: readonly VmDisk[], reported: readonly VmDisk[]): boolean =>
  areVolumesSettled({ disks: wanted }, { volumesKey: volumesKeyOf({ disks: reported }) });

test("a VM can be suspended or moved as soon as a volume is detached, even if its node's report is late", () => {
  const kept = disk("data", "attached");
  for (const state of diskVolumeStates) assert.ok(isSettled([kept], [kept, disk("data-2", state)]), state);
});

test("a VM cannot be suspended or moved while a volume comes or goes", () => {
  assert.ok(!isSettled([disk("data", "attached")], []));
  assert.ok(!isSettled([disk("data", "attached")], [disk("data", "arriving")]));
  assert.ok(!isSettled([disk("data", "leaving")], [disk("data", "leaving")]));
});
