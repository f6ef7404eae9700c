/** A real guest and its disks: the image does not change, and the VM keeps what the guest writes. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { chmod, mkdtemp, readFile, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { findCacheDir } from "#config/paths.ts";
import type { MaterializedImage } from "#model/image/image.ts";
import type { VolumeDisk } from "#disks/rules/vm-volumes.ts";
import type { LaunchRequest, Machine, Runtime } from "#runtime/runtime.ts";
import {
  createQemuScene,
  launchRequest,
  logTextOf,
  never,
  nextEvent,
  type QemuScene,
  runInGuest,
  saveTemplate,
  testImage,
} from "#test/support/qemu-scene.ts";
import { aUefiDisk } from "#test/support/uefi-disk.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import { waitFor } from "#test/support/wait-for.ts";

const MEBIBYTE = 1024 * 1024;

const ownDisk = (name: string, slot: number): VolumeDisk => ({
  ...{ name, sizeBytes: MEBIBYTE, kind: "persistent" },
  volume: { id: "", slot, copies: 0, state: "attached", sourceSetId: "", nextSetId: name, timeMs: 0 },
});

async function add({ volumes }: Runtime, vmId: string, disk: VolumeDisk): Promise<void> {
  await volumes.stage(vmId, disk);
  await volumes.plug(vmId, disk);
  await volumes.mount(vmId, disk, parseVmSpec({ image: "demo" }));
}

describe("a guest's disks", () => {
  let images: string;
  let image: MaterializedImage;
  let scene: QemuScene;

  before(async () => {
    images = await mkdtemp(join(tmpdir(), "blixard-images-"));
    const path = join(images, "disk.raw");
    await writeFile(path, "original content\n");
    await truncate(path, 8 * MEBIBYTE);
    await chmod(path, 0o444);
    image = { ...(await testImage()), disk: { path, format: "raw", firmware: "bios" } };
    scene = await createQemuScene();
  });
  after(async () => {
    await scene.end();
    await rm(images, { recursive: true, force: true });
  });

  async function boot(runtime: Runtime, request: LaunchRequest): Promise<Machine> {
    const machine = await runtime.launch({ ...request, instanceId: randomUUID() }, never);
    assert.equal((await nextEvent(machine.events[Symbol.asyncIterator]())).kind, "ready");
    return machine;
  }

  it("contain the image's data, keep changes after a restart, and can grow, while the image does not change", async () => {
    const { runtime } = await scene.startRuntime();
    const request = launchRequest(image, {
      disks: [{ name: "data", sizeBytes: 16 * MEBIBYTE, kind: "persistent" }],
      onNodeLoss: "hold",
    });
    const first = await boot(runtime, request);
    const seen = await runInGuest(
      runtime,
      first,
      "head -n 1 /dev/vda; cat /sys/block/vda/serial; tail -c +5 /sys/block/sda/device/vpd_pg80; cat /sys/block/sda/size",
    );
    assert.match(seen, /original content\r\n/);
    assert.match(seen, /root\r?\n?data\r?\n?32768/);
    await runInGuest(runtime, first, "echo on-root >/dev/vda; echo on-data >/dev/sda; sync");
    const usage = await first.usage();
    assert.deepEqual(
      usage.disks.map((disk) => [disk.name, disk.readBytes > 0, disk.writtenBytes > 0, disk.writeOperations > 0]),
      [
        ["root", true, true, true],
        ["data", true, true, true],
      ],
    );
    await first.shutdown({ timeoutMs: 60_000, force: false });

    const larger = {
      diskSizeBytes: 12 * MEBIBYTE,
      disks: [
        { name: "data", sizeBytes: 32 * MEBIBYTE, kind: "persistent" },
        { name: "more", sizeBytes: MEBIBYTE, kind: "persistent" },
      ],
    } as const;
    const second = await boot(runtime, { ...request, hasDisks: true, spec: { ...request.spec, ...larger } });
    const kept = await runInGuest(
      runtime,
      second,
      "head -n 1 /dev/vda; head -n 1 /dev/sda; cat /sys/block/vda/size /sys/block/sd?/size",
    );
    assert.match(kept, /on-root\r\non-data\r\n24576\r\n65536\r\n2048/);
    await second.shutdown({ timeoutMs: 0, force: true });
    assert.equal((await readFile(join(images, "disk.raw"))).toString("utf8", 0, 16), "original content");
    await runtime.remove(request.vmId);
  });

  it("get a new root disk from another image, while the other disks keep their content", async () => {
    const { runtime } = await scene.startRuntime();
    const path = join(images, "next.raw");
    await writeFile(path, "next version\n".padEnd(4 * MEBIBYTE, "\0"), { mode: 0o444 });
    const next = { ...image, digest: "sha256:next", disk: { path, format: "raw", firmware: "bios" } } as const;
    const disks = [{ name: "data", sizeBytes: MEBIBYTE, kind: "persistent" }] as const;
    const request = launchRequest(image, { disks, rootDisk: "persistent", onNodeLoss: "hold" });
    const first = await boot(runtime, request);
    await runInGuest(runtime, first, "echo on-root >/dev/vda; echo on-data >/dev/sda; sync");
    await first.shutdown({ timeoutMs: 0, force: true });

    const second = await boot(runtime, { ...request, image: next, hasDisks: true, rootResetTimeMs: 1 });
    const seen = await runInGuest(runtime, second, "head -n 1 /dev/vda; head -n 1 /dev/sda");
    assert.match(seen, /next version\r\non-data/);
    const kept = join(scene.vmsDir, request.vmId, "previous-roots");
    assert.ok(existsSync(kept));
    await second.deletePreviousRoots();
    assert.ok(!existsSync(kept));
    await second.shutdown({ timeoutMs: 0, force: true });
    await runtime.remove(request.vmId);
  });

  it("can be added to an adopted guest that has another disk at the same SCSI target", async () => {
    const earlier = await scene.startRuntime();
    const request = launchRequest(image);
    const { vmId } = request;
    await boot(earlier.runtime, request);
    await add(earlier.runtime, vmId, ownDisk("forgotten", 0));
    await earlier.runtime.stop();

    // A recovered store does not know the first disk, so it gives its target out again.
    const { runtime } = await scene.startRuntime();
    const [found] = await runtime.recover();
    assert.ok(found?.kind === "running");
    assert.equal((await nextEvent(found.machine.events[Symbol.asyncIterator]())).kind, "ready");
    await add(runtime, vmId, ownDisk("second", 0));
    await add(runtime, vmId, ownDisk("third", 1));
    const list = "for d in /sys/bus/scsi/devices/0:*; do echo ${d##*/} $(tail -c +5 $d/vpd_pg80); done";
    const seen = await runInGuest(runtime, found.machine, list);
    assert.match(seen, /0:0:0:0 forgotten\r\n0:0:1:0 second\r\n0:0:2:0 third\r\n/);
    await found.machine.shutdown({ timeoutMs: 0, force: true });
    await runtime.remove(vmId);
  });

  it("can leave a guest before it becomes a template, and a clone without disks can get one", async () => {
    const { runtime } = await scene.startRuntime();
    const bare = await testImage();
    const data = ownDisk("data", 0);
    const request = launchRequest(bare, { disks: [data], onNodeLoss: "hold" });
    const source = await boot(runtime, request);
    await runtime.volumes.unmount(source.vmId, data, request.spec);
    await runtime.volumes.unplug(source.vmId, data);
    const spec = { ...request.spec, disks: [] };
    const template = await saveTemplate(scene, runtime, source.vmId, { image: bare, spec });
    await source.shutdown({ timeoutMs: 0, force: true });

    const clone = await runtime.launch(launchRequest(template, spec), never);
    assert.equal((await nextEvent(clone.events[Symbol.asyncIterator]())).kind, "ready");
    assert.equal(clone.note.machine.plan.memory?.kind, "private", "it continues from the template");
    await add(runtime, clone.vmId, data);
    const { isDirect } = await (await runtime.host()).diskAccess(false);
    const nodes = (await clone.execute("query-named-block-nodes")) as { drv: string; cache: { direct: boolean } }[];
    const direct = nodes.filter(({ drv }) => drv === "file").map(({ cache }) => cache.direct);
    assert.deepEqual(direct, [isDirect], "it bypasses the host's cache like any other disk");
    await clone.shutdown({ timeoutMs: 0, force: true });
  });

  it("can need UEFI, and the log shows the firmware's output", async () => {
    const { runtime } = await scene.startRuntime();
    const path = join(images, "uefi.raw");
    // A Linux kernel is a program for UEFI too.
    const kernel = await readFile(join(findCacheDir(process.env), "kernel", "vmlinuz"));
    await writeFile(path, aUefiDisk("X64", kernel), { mode: 0o444 });
    const disk = { path, format: "raw", firmware: "uefi" } as const;
    const request = launchRequest({ ...image, kernelPath: undefined, initrdPath: undefined, guestAgent: false, disk });
    const machine = await runtime.launch(request, never);
    const isStarted = async (): Promise<boolean> => /starting Boot0001/.test(await logTextOf(runtime, machine.vmId));
    await waitFor("the firmware starts the disk", isStarted);
    await machine.shutdown({ timeoutMs: 0, force: true });
    await runtime.remove(request.vmId);
  });
});
