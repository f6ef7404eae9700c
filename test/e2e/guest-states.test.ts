/** States of real guests that cannot boot, reboot, or wait for the host's disk. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtemp, readFile, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import type { MaterializedImage } from "#model/image/image.ts";
import type { Machine, MachineEvent } from "#runtime/runtime.ts";
import { hasRoot } from "#test/support/capability.ts";
import {
  createQemuScene,
  exitOf,
  launchRequest,
  logTextOf,
  never,
  nextEvent,
  type QemuScene,
  runInGuest,
  testImage,
  testTrace,
} from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

const MEBIBYTE = 1024 * 1024;

describe("a guest's state", () => {
  let images: string;
  let image: MaterializedImage;

  before(async () => {
    images = await mkdtemp(join(tmpdir(), "blixard-images-"));
    image = await testImage();
  });
  after(() => rm(images, { recursive: true, force: true }));

  it("says why a guest cannot boot, with or without an agent", async () => {
    await using scene = await openScene();
    const { runtime } = await scene.startRuntime();
    const emptyDisk = join(images, "empty.raw");
    const onlyPartitions = join(images, "partitions.raw");
    await writeFile(emptyDisk, "");
    await writeFile(onlyPartitions, Buffer.from([...Buffer.alloc(510), 0x55, 0xaa]));
    for (const path of [emptyDisk, onlyPartitions]) await truncate(path, 4 * MEBIBYTE);
    const launch = async (changes: Partial<MaterializedImage>, commandLine = ""): Promise<Machine> =>
      runtime.launch(launchRequest({ ...image, guestAgent: false, ...changes }, { commandLine }), never);

    const withoutInitrd = await launch({ initrdPath: undefined, commandLine: "" });
    const words = Array.from({ length: 40 }, (_, index) => `word${index}`).join(" ");
    const withUnknownWords = await launch({ guestAgent: true }, words);
    const fromDisk = (path: string): Promise<Machine> =>
      launch({ kernelPath: undefined, initrdPath: undefined, disk: { path, format: "raw", firmware: "bios" } });
    const withEmptyDisk = await fromDisk(emptyDisk);
    const withoutBootCode = await fromDisk(onlyPartitions);

    const guests = [withoutInitrd, withUnknownWords, withEmptyDisk, withoutBootCode];
    const [noRoot, tooMany, nothing, noCode] = await Promise.all(guests.map(exitOf));
    assert.deepEqual(
      [noRoot?.cause, tooMany?.cause, nothing?.cause, noCode?.cause],
      ["boot_panic", "boot_panic", "no_bootable_device", "no_bootable_device"],
      [noRoot, tooMany, nothing, noCode].map((exit) => `${exit?.cause}: ${exit?.detail}`).join("\n"),
    );
    assert.match(noRoot?.detail ?? "", /panicked: VFS: Unable to mount root fs/);
    assert.match(tooMany?.detail ?? "", /panicked: Too many boot init vars at `word/);
    assert.match(nothing?.detail ?? "", /no bootable device/);
    assert.match(await logTextOf(runtime, withEmptyDisk.vmId), /No bootable device/, "the log says so too");
  });

  it("is a reboot when the guest reboots; its clock is right after a pause; its secrets are not in ps", async () => {
    await using scene = await openScene();
    const { runtime } = await scene.startRuntime();
    const trace = { ...testTrace, baggage: "user=alice,team=a%2Cb" };
    const request = launchRequest(image, { commandLine: "token=hunter2 -- single" }, { trace });
    const machine = await runtime.launch(request, never);
    const ready = await nextEvent(machine.events[Symbol.asyncIterator]());
    assert.ok(ready.kind === "ready" && ready.boot?.baggage === trace.baggage);
    assert.match(await runInGuest(runtime, machine, "cat /proc/cmdline"), /panic=-1 .*token=\*{7} -- single/);
    const visible = await readFile(`/proc/${machine.pid}/cmdline`, "latin1");
    assert.match(visible, /org\.blixard\.agent/);
    assert.doesNotMatch(visible, /hunter2|alice/);

    // Like a long pause: the guest's clock is far behind when it resumes.
    await runInGuest(runtime, machine, "date -s @1000000000");
    await machine.pause();
    await machine.resume();
    await waitFor("the right time", async () => {
      const [, seconds] = /^(\d+)\r?$/m.exec(await runInGuest(runtime, machine, "date +%s")) ?? [];
      return Math.abs(Number(seconds) - Date.now() / 1000) < 60;
    });

    const ended = exitOf(machine);
    await using console = await machine.console(never);
    await console.write(Buffer.from("reboot -f\n"));
    assert.equal((await ended).cause, "reboot");
  });

  it("is paused while the host's disk is full, and resumes automatically when there is space", async (test) => {
    if (!hasRoot(test)) return;
    const root = await mkdtemp(join(tmpdir(), "blixard-small-"));
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=96m,mode=755", "none", root]);
    try {
      await using scene = await openScene(join(root, "scene"));
      const { runtime } = await scene.startRuntime();
      const disks = [{ name: "data", sizeBytes: 64 * MEBIBYTE, kind: "persistent" }] as const;
      const machine = await runtime.launch(launchRequest(image, { disks }), never);
      const events: MachineEvent[] = [];
      void collect(machine, events);
      await waitFor("ready", () => events.some(({ kind }) => kind === "ready"));

      const filler = join(root, "filler");
      await writeFile(filler, Buffer.alloc(70 * MEBIBYTE));
      await runInGuest(runtime, machine, "true");
      await using console = await machine.console(never);
      await console.write(
        Buffer.from("dd if=/dev/zero of=/dev/sda bs=1M count=50 conv=fsync && echo all-is-''there\n"),
      );
      const paused = await waitFor("the pause", () => events.find((event) => event.kind === "paused"));
      assert.deepEqual(paused.fault, { reason: "disk_full", disk: "data", message: "No space left on device" });
      assert.ok(events.every(({ kind }) => kind !== "resumed"));

      await rm(filler);
      await waitFor("the guest to go on", () => events.some(({ kind }) => kind === "resumed"));
      await waitFor("the whole write", async () => (await logTextOf(runtime, machine.vmId)).includes("all-is-there"));
    } finally {
      execFileSync("umount", ["--lazy", root]);
      await rm(root, { recursive: true, force: true });
    }
  });
});

async function openScene(root?: string): Promise<QemuScene & AsyncDisposable> {
  const scene = await createQemuScene(root);
  return { ...scene, [Symbol.asyncDispose]: () => scene.end() };
}

async function collect(machine: Machine, events: MachineEvent[]): Promise<void> {
  for await (const event of machine.events) events.push(event);
}
