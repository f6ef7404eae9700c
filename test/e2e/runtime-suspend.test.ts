/** Suspended guests: the QEMU runtime alone, with a real guest that has a disk and a network. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFile, stat, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import type { LaunchRequest, Machine, Runtime } from "#runtime/runtime.ts";
import {
  createQemuScene,
  launchRequest,
  never,
  nextEvent,
  type QemuScene,
  runInGuest,
  testImage,
  waitForRightTime,
} from "#test/support/qemu-scene.ts";

const MEBIBYTE = 1024 * 1024;

let scene: QemuScene;
let runtime: Runtime;
let request: LaunchRequest;
/** Runs after a test. The next one continues with it, because a boot is slow without KVM. */
let running: Machine | undefined;

before(async () => {
  scene = await createQemuScene();
  ({ runtime } = await scene.startRuntime());
  const path = join(scene.root, "disk.raw");
  await writeFile(path, "");
  await truncate(path, 8 * MEBIBYTE);
  const image = { ...(await testImage()), disk: { path, format: "raw", firmware: "bios" } as const };
  request = launchRequest(image, { network: { kind: "user", ports: [], egress: false } });
});

after(() => scene.end());

async function start(changes: Partial<LaunchRequest> = {}): Promise<Machine> {
  const machine = await runtime.launch({ ...request, ...changes, instanceId: randomUUID() }, never);
  assert.equal((await nextEvent(machine.events[Symbol.asyncIterator]())).kind, "ready");
  running = machine;
  return machine;
}

async function end(machine: Machine): Promise<void> {
  running = undefined;
  await machine.shutdown({ timeoutMs: 0, force: true });
}

describe("a suspended guest", () => {
  it("finds each disk where it was, although a recovered store has them in another order", async () => {
    const disks = ["log", "data"].map((name) => ({ name, sizeBytes: MEBIBYTE, kind: "persistent" }) as const);
    const vmId = randomUUID();
    const first = await start({ vmId, spec: { ...request.spec, disks } });
    await runInGuest(runtime, first, "echo logged | dd of=/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_log conv=fsync");
    // The next daemon has to ask QEMU for the disks.
    await runtime.stop();
    ({ runtime } = await scene.startRuntime());
    const [found] = await runtime.recover();
    assert.ok(found?.kind === "running");
    assert.equal((await nextEvent(found.machine.events[Symbol.asyncIterator]())).kind, "ready");
    await runtime.suspend(vmId);
    await end(found.machine);
    const second = await start({ vmId, spec: { ...request.spec, disks: disks.toReversed() } });
    assert.match(await runInGuest(runtime, second, "echo; head -n 1 /dev/sda"), /^logged/m);
    await end(second);
    await runtime.remove(vmId);
  });

  it("continues where it was, with its memory, its disk and the right time", async () => {
    const first = running ?? (await start());
    await runInGuest(runtime, first, "kept=in-memory; echo on-disk >/dev/vda");
    await runtime.suspend(first.vmId);
    // A crash of the daemon may repeat it.
    await runtime.suspend(first.vmId);
    await end(first);
    const second = await start();
    const name = "/sys/firmware/qemu_fw_cfg/by_name/opt/org.blixard/name/raw";
    const seen = await runInGuest(runtime, second, `echo; echo $kept; head -n 1 /dev/vda; cat ${name}; echo`);
    assert.match(seen, /^in-memory\r\non-disk\r\nweb-1\r\n/m);
    await waitForRightTime(runtime, second);
  });

  it("boots after it ran again, because its memory no longer belongs to its disk", async () => {
    const first = running ?? (await start());
    await runInGuest(runtime, first, "kept=in-memory");
    await runtime.suspend(first.vmId);
    await first.resume();
    await runInGuest(runtime, first, "echo newer >/dev/vda; sync");
    await end(first);
    const second = await start();
    assert.match(await runInGuest(runtime, second, 'echo; echo "<$kept>"; head -n 1 /dev/vda'), /^<>\r\nnewer/m);
  });

  it("boots without its memory if that is asked for", async () => {
    const first = running ?? (await start());
    await runInGuest(runtime, first, "kept=in-memory");
    await runtime.suspend(first.vmId);
    await end(first);
    const second = await start({ forgetsMemory: true });
    assert.match(await runInGuest(runtime, second, 'echo; echo "<$kept>"'), /^<>/m);
  });

  it("gives up its memory also if the start that was asked to do so fails", async () => {
    const first = running ?? (await start());
    await runtime.suspend(first.vmId);
    await end(first);
    const network = { kind: "bridge", bridge: "missing0", macAddress: undefined } as const;
    await assert.rejects(start({ forgetsMemory: true, spec: { ...request.spec, network } }), { name: "BlixardError" });
    assert.equal(await runtime.isSuspended(first.vmId), false);
  });

  it("gets no snapshot while its memory is saved, and continues afterwards", async () => {
    const first = running ?? (await start());
    await runInGuest(runtime, first, "kept=in-memory");
    const suspended = runtime.suspend(first.vmId);
    const change = { kind: "create", name: "late", operationId: randomUUID() } as const;
    await assert.rejects(runtime.changeSnapshots(first.vmId, change), {
      code: "VM_STATE_CONFLICT",
      message: /^the VM is suspended/,
    });
    await suspended;
    await end(first);
    assert.match(await runInGuest(runtime, await start(), "echo; echo $kept"), /^in-memory/m);
  });

  it("is refused by another version of QEMU, which keeps its memory, and if that is damaged or truncated", async () => {
    const first = running ?? (await start());
    await runtime.suspend(first.vmId);
    await end(first);
    const path = join(scene.vmsDir, request.vmId, "suspended.json");
    const text = await readFile(path, "utf8");
    await writeFile(path, text.replace(/"hypervisorVersion":"[^"]+"/, '"hypervisorVersion":"1.0"'));
    await assert.rejects(runtime.launch({ ...request, instanceId: randomUUID() }, never), {
      code: "SAVED_STATE_UNUSABLE",
      message: /VM web-1 was suspended on another machine: QEMU 1\.0, this node has/,
      hint: "`blixard vm restart web-1` boots it without the saved memory.",
    });
    const memory = join(scene.vmsDir, request.vmId, "memory");
    assert.ok((await stat(memory)).size > MEBIBYTE);
    await writeFile(path, text);
    await writeFile(memory, "not the state of a guest", { flag: "r+" });
    await assert.rejects(start(), { code: "SAVED_STATE_UNUSABLE", message: /damaged/ });
    await truncate(memory, MEBIBYTE);
    await assert.rejects(start(), { code: "SAVED_STATE_UNUSABLE", message: /incomplete/, hint: /vm restart web-1/ });
  });
});
