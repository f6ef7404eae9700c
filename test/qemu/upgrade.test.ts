/**
 * Guests that were started by the installed QEMU, and continue on a newer one. It is the first
 * on the PATH.
 */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { chmod, mkdtemp, rename, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import type { LaunchRequest, Machine, Runtime } from "#runtime/runtime.ts";
import { findTool } from "#process/find-tool.ts";
import {
  createQemuScene,
  launchRequest,
  never,
  nextEvent,
  type QemuScene,
  runInGuest,
  saveTemplate,
  testImage,
  testTools,
} from "#test/support/qemu-scene.ts";
import { moveGuest } from "#test/support/move-guest.ts";

const installed = process.env["BLIXARD_TEST_INSTALLED_QEMU"] ?? "";
const newer = findTool("qemu-system-x86_64", testTools);

let scenes: readonly QemuScene[] = [];
let directory: string;
let request: LaunchRequest;

before(async () => {
  scenes = [await createQemuScene(), await createQemuScene()];
  directory = await mkdtemp(join(tmpdir(), "blixard-upgrade-"));
  // The users of guests start the program.
  await chmod(directory, 0o755);
  request = launchRequest(await testImage(), {
    machine: "q35",
    network: { kind: "user", ports: [], egress: false },
    disks: [{ name: "data", sizeBytes: 16 * 2 ** 20, kind: "persistent" }],
  });
});

after(async () => {
  await Promise.all(scenes.map((scene) => scene.end()));
  await rm(directory, { recursive: true, force: true });
});

async function install(program: string): Promise<string> {
  const path = join(directory, "qemu-system-x86_64");
  await symlink(program, `${path}.new`);
  await rename(`${path}.new`, path);
  return path;
}

async function startReady(runtime: Runtime, more: Partial<LaunchRequest> = {}): Promise<Machine> {
  const machine = await runtime.launch({ ...request, instanceId: randomUUID(), ...more }, never);
  assert.equal((await nextEvent(machine.events[Symbol.asyncIterator]())).kind, "ready");
  return machine;
}

const end = (machine: Machine) => machine.shutdown({ timeoutMs: 0, force: true });

describe("a guest of an older QEMU", () => {
  test("runs on while QEMU is upgraded, and continues on the new version after a suspension", async () => {
    const [scene = assert.fail()] = scenes;
    const { runtime } = await scene.startRuntime(await install(installed));
    const versions = (): readonly unknown[] =>
      scene.telemetry.spans
        .filter(({ name }) => name === "qemu.spawn")
        .map(({ attributes }) => String(attributes["blixard.runtime.hypervisor_version"]).split(".")[0]);
    const guest = await startReady(runtime);
    await runInGuest(runtime, guest, "kept=in-memory; echo on-disk >/dev/sda");
    await install(newer);
    assert.match(await runInGuest(runtime, guest, "echo; echo $kept"), /^in-memory/m);
    await runtime.suspend(guest.vmId);
    await end(guest);
    const resumed = await startReady(runtime);
    assert.match(await runInGuest(runtime, resumed, "echo; echo $kept; head -n 1 /dev/sda"), /^in-memory\r\non-disk/m);
    await end(resumed);
    const restarted = await startReady(runtime);
    assert.match(await runInGuest(runtime, restarted, 'echo; echo "<$kept>"; head -n 1 /dev/sda'), /^<>\r\non-disk/m);
    await end(restarted);
    const [before, ...later] = versions();
    assert.notEqual(before, later[0]);
    assert.equal(new Set(later).size, 1);
  });

  test("can become a template, from which guests of the new version continue", async () => {
    const [scene = assert.fail()] = scenes;
    const { runtime } = await scene.startRuntime(await install(installed));
    const source = { vmId: randomUUID(), spec: { ...request.spec, disks: [] } };
    const guest = await startReady(runtime, source);
    await runInGuest(runtime, guest, "kept=in-memory");
    await install(newer);
    const image = await saveTemplate(scene, runtime, guest.vmId, { ...request, ...source });
    await end(guest);
    const clone = await startReady(runtime, { ...source, vmId: randomUUID(), image });
    assert.match(await runInGuest(runtime, clone, "echo; echo $kept"), /^in-memory/m);
    await end(clone);
  });

  test("moves to a node with the new version while it runs", async () => {
    const [from, to] = await Promise.all(
      [installed, newer].map(async (program, index) => (await scenes[index]?.startRuntime(program))?.runtime),
    );
    assert.ok(from !== undefined && to !== undefined);
    const vm = { vmId: randomUUID() };
    const first = await startReady(from, vm);
    await runInGuest(from, first, "kept=in-memory; echo on-disk >/dev/sda");
    const second = await moveGuest(to, request, first);
    await end(first);
    assert.match(await runInGuest(to, second, "echo; echo $kept; head -n 1 /dev/sda"), /^in-memory\r\non-disk/m);
    await end(second);
  });
});
