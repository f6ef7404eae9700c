import assert from "node:assert/strict";
import { test } from "node:test";
import { aSpec } from "#test/support/store-fixtures.ts";
import { aStoredVm } from "#test/support/stored-vm.ts";
import { type DiskVolume, diskVolumeStates } from "#model/vm/vm-disk.ts";
import { areVolumesSettled, doneReportOf, isLeaving, type VolumeDisk } from "./vm-volumes.ts";

function disk(name: string, state: DiskVolume["state"]): VolumeDisk {
  const volume = { id: name, slot: 1, copies: 1, state, sourceSetId: "", nextSetId: "next", timeMs: 1 };
  return { name, sizeBytes: 1024 ** 2, kind: "persistent", volume };
}

function isSettled(placed: readonly VolumeDisk[], reported: readonly VolumeDisk[]): boolean {
  const wanted = placed.filter((each) => !isLeaving(each));
  const intent = {
    spec: aSpec({ disks: [] }),
    volumes: wanted.map(({ name, sizeBytes }) => ({ id: name, name, sizeBytes, copies: 1 })),
  };
  const status = { volumes: reported.map(doneReportOf) };
  return areVolumesSettled(aStoredVm("db", { intent, placement: { volumes: placed }, status }));
}

test("a VM can be suspended or moved as soon as a volume is detached, even if its node's report is late", () => {
  const kept = disk("data", "attached");
  for (const state of diskVolumeStates) assert.ok(isSettled([kept], [kept, disk("data-2", state)]), state);
});

test("a VM cannot be suspended or moved while a volume comes or goes", () => {
  assert.ok(!isSettled([disk("data", "attached")], []));
  assert.ok(!isSettled([disk("data", "attached")], [disk("data", "arriving")]));
  assert.ok(!isSettled([disk("data", "leaving")], [disk("data", "leaving")]));
});
