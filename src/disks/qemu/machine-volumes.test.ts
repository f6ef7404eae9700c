/** What it means for a disk if the guest's agent does not answer. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import { anInstanceNote } from "#test/support/instance-note.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import type { GuestChannel } from "#runtime/guest-channel.ts";
import { unavailable } from "#runtime/qemu/channel/channel-errors.ts";
import { createMachineVolumes, tellGuest } from "./machine-volumes.ts";

const plain: VmDisk = { name: "data", sizeBytes: 2 ** 20, kind: "persistent" };
const isSilent = { code: "GUEST_CHANNEL_UNAVAILABLE" };

function tellSilentGuest(expectsAgent: boolean, verb: "add" | "remove", disk: VmDisk): Promise<void> {
  const clock = createManualClock();
  const guest = { run: () => Promise.reject(unavailable("it does not answer")) } as unknown as GuestChannel;
  const volumes = createMachineVolumes(anInstanceNote({ expectsAgent, mayReport: true }), async () => [], clock);
  return tellGuest({ guest, volumes }, clock, verb, disk);
}

test("a disk without a path works in a guest that finds it by itself, also if its agent is silent", async () => {
  await assert.doesNotReject(tellSilentGuest(false, "add", plain));
});

test("a disk is not ready while the agent that has to find or mount it is silent", async () => {
  await assert.rejects(tellSilentGuest(true, "add", plain), isSilent);
  await assert.rejects(tellSilentGuest(false, "add", { ...plain, path: "/data" }), isSilent);
});

test("a disk is not taken from a guest whose agent is silent, because the guest may have mounted it", async () => {
  for (const expectsAgent of [true, false])
    await assert.rejects(tellSilentGuest(expectsAgent, "remove", plain), isSilent);
});
