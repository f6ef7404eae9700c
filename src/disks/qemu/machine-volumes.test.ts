/** What it means for a disk if the guest's agent does not answer, or takes long. */
import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import { anInstanceNote } from "#test/support/instance-note.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import type { GuestChannel } from "#runtime/guest-channel.ts";
import { unavailable } from "#runtime/qemu/channel/channel-errors.ts";
import { nodeOfDisk } from "#runtime/qemu/plan/disk-arguments.ts";
import { createMachineVolumes, tellGuest } from "./machine-volumes.ts";

const plain: VmDisk = { name: "data", sizeBytes: 2 ** 20, kind: "persistent" };
const spec = parseVmSpec({ image: "app" });
const isSilent = { code: "GUEST_CHANNEL_UNAVAILABLE" };

function tellSilentGuest(expectsAgent: boolean, verb: "add" | "remove", disk: VmDisk): Promise<void> {
  const clock = createManualClock();
  const guest = { run: () => Promise.reject(unavailable("it does not answer")) } as unknown as GuestChannel;
  const volumes = createMachineVolumes(anInstanceNote({ expectsAgent, mayReport: true }), async () => [], clock);
  return tellGuest({ guest, volumes }, clock, verb, { disk, spec });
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

test("a guest may fill a new disk for as long as it writes to it, and is given up when that ends", async () => {
  const clock = createManualClock();
  let writtenBytes = 0;
  let isKilled = false;
  const guest = {
    async run(_command: unknown, signal: AbortSignal) {
      const exit = new Promise((_resolve, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
      const [stdin, stdout, stderr] = [new PassThrough(), new PassThrough(), new PassThrough()];
      return { stdin, stdout, stderr, exit, [Symbol.dispose]: () => (isKilled = true) };
    },
  } as unknown as GuestChannel;
  const execute = async () => [{ qdev: nodeOfDisk(plain.name), stats: { wr_bytes: writtenBytes } }];
  const volumes = createMachineVolumes(anInstanceNote({ expectsAgent: true }), execute, clock);
  const givenUp = assert.rejects(
    tellGuest({ guest, volumes }, clock, "add", { disk: { ...plain, path: "/data" }, spec }),
    /progress/,
  );
  for (let minute = 0; minute < 60; minute++) {
    writtenBytes += 2 ** 20;
    await clock.advance(60_000);
  }
  assert.equal(isKilled, false);
  await clock.advance(120_000);
  await givenUp;
  assert.equal(isKilled, true);
});

test("a guest of Blixard 0.2.0 mounts a disk with its own script, but never one that must be read-only", async () => {
  const clock = createManualClock();
  const commands: string[] = [];
  const guest = {
    async run({ argv }: { argv: readonly string[] }) {
      commands.push(argv.join(" "));
      const exit = Promise.resolve({ kind: "exited", code: argv[1] === "steps" ? 2 : 0 });
      const [stdin, stdout, stderr] = [new PassThrough(), new PassThrough(), new PassThrough()];
      return { stdin, stdout, stderr, exit, [Symbol.dispose]: () => undefined };
    },
  } as unknown as GuestChannel;
  const machine = {
    guest,
    volumes: createMachineVolumes(anInstanceNote({ expectsAgent: true }), async () => [], clock),
  };
  const disk = { ...plain, path: "/data" };
  await assert.rejects(
    tellGuest(machine, clock, "add", { disk: { ...disk, mounts: "/data:ro" }, spec }),
    /restart the VM/,
  );
  await tellGuest(machine, clock, "add", { disk, spec });
  assert.deepEqual(commands.slice(1), ["/bin/blixard-agent steps", "/bin/blixard-disks add data:0:/data"]);
});
