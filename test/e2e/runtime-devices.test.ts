/** The balloon, limits of disks, the generation ID and the watchdog: the QEMU runtime alone, with real guests. */
import assert from "node:assert/strict";
import { createHash, randomUUID } from "node:crypto";
import { readFile, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { limitsOf } from "#model/vm/vm-limits.ts";
import type { QemuMachine } from "#runtime/qemu/machine/qemu-machine.ts";
import type { QemuRuntime } from "#runtime/qemu/qemu-runtime.ts";
import type { LaunchRequest } from "#runtime/runtime.ts";
import {
  createQemuScene,
  exitOf,
  launchRequest,
  never,
  nextEvent,
  type QemuScene,
  runInGuest,
  saveTemplate,
  testImage,
} from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

const MEBIBYTE = 1024 * 1024;

let scene: QemuScene;
let runtime: QemuRuntime;
let request: LaunchRequest;
/** The tests follow each other with one guest, because a boot is slow without KVM. */
let guest: QemuMachine;

before(async () => {
  scene = await createQemuScene();
  ({ runtime } = await scene.startRuntime());
  const path = join(scene.root, "disk.raw");
  await writeFile(path, "");
  await truncate(path, 8 * MEBIBYTE);
  const image = { ...(await testImage()), disk: { path, format: "raw", firmware: "bios" } as const };
  request = launchRequest(image, { memoryBytes: 256 * MEBIBYTE, machine: "q35", watchdog: true });
  guest = await start(request);
});

after(() => scene.end());

async function start(wanted: LaunchRequest): Promise<QemuMachine> {
  const machine = await runtime.launch({ ...wanted, instanceId: randomUUID() }, never);
  assert.equal((await nextEvent(machine.events[Symbol.asyncIterator]())).kind, "ready");
  return machine;
}

const generationIdOf = async (machine: QemuMachine) => JSON.stringify(await machine.execute("query-vm-generation-id"));

async function assertReturnsMemory(machine: QemuMachine): Promise<void> {
  const held = async (): Promise<number> => (await machine.usage()).memoryResidentBytes;
  await runInGuest(runtime, machine, "mount -t ramfs none /tmp; dd if=/dev/zero of=/tmp/big bs=1M count=128");
  const fullBytes = await held();
  await runInGuest(runtime, machine, "umount /tmp");
  await waitFor("the host to get the memory back", async () => (await held()) < fullBytes - 64 * MEBIBYTE);
}

test("memory that a guest frees returns to the host", () => assertReturnsMemory(guest));

test("limits of disks apply at once, and can be removed", async () => {
  const timeOf = async (operands: string): Promise<number> => {
    const startMs = performance.now();
    assert.match(
      await runInGuest(runtime, guest, `dd if=/dev/zero of=/dev/vda oflag=direct ${operands}`),
      /records out/,
    );
    return performance.now() - startMs;
  };
  const none = limitsOf(request.spec);
  await guest.setLimits({ ...none, diskIops: 10 });
  assert.ok((await timeOf("bs=4k count=15")) > 1_000);
  await guest.setLimits({ ...none, diskBandwidthBytes: 256 * 1024 });
  assert.ok((await timeOf("bs=32k count=12")) > 1_000);
  await guest.setLimits(none);
  assert.doesNotMatch(JSON.stringify(await guest.execute("query-block")), /"(bps|iops)":[1-9]/);
});

test("a suspended guest keeps its generation ID", async () => {
  const before = await generationIdOf(guest);
  await runtime.suspend(guest.vmId);
  await guest.shutdown({ timeoutMs: 0, force: true });
  guest = await start(request);
  assert.equal(await generationIdOf(guest), before);
});

test("a clone has its own generation ID and cannot change its template, and the saved guest keeps its balloon", async () => {
  const template = await saveTemplate(scene, runtime, guest.vmId, request);
  const sumOfMemory = async () =>
    createHash("sha256")
      .update(await readFile(template.guest?.memoryPath ?? ""))
      .digest("hex");
  const sum = await sumOfMemory();
  const clone = await start(launchRequest(template, request.spec));
  assert.notEqual(await generationIdOf(clone), await generationIdOf(guest));
  const devices = await runInGuest(runtime, clone, "echo 1 >/sys/bus/pci/rescan; cat /sys/bus/virtio/devices/*/device");
  assert.match(devices, /0x0002/);
  assert.doesNotMatch(devices, /0x0005/, "this is the balloon");
  await assertReturnsMemory(guest);
  assert.equal(await sumOfMemory(), sum);
  await clone.shutdown({ timeoutMs: 0, force: true });
});

test("a guest that does not feed its watchdog has crashed", async () => {
  await runtime.suspend(guest.vmId);
  await guest.shutdown({ timeoutMs: 0, force: true });
  const machine = await runtime.launch({ ...request, instanceId: randomUUID() }, never);
  const exit = exitOf(machine);
  // The demo's kernel has no driver. The data sheet of the 6300ESB has these registers: a fast clock, and the start.
  const write = (value: string, offset: number): string => `printf '${value}' | dd of=$d/config bs=${offset} seek=1`;
  const device = "d=$(dirname $(grep -l 0x25ab /sys/bus/pci/devices/*/device))";
  await runInGuest(runtime, machine, `${device}; ${write("\\4\\0", 0x60)}; (sleep 1; ${write("\\2", 0x68)}) & true`);
  assert.equal((await exit).cause, "watchdog");
});
