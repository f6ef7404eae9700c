/**
 * What hosts with KVM do, with real guests: a microvm, a processor model, and KVM that works only after the start.
 */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFile } from "node:fs/promises";
import { after, before, describe, it } from "node:test";
import { unlessAborted } from "#base/waiting.ts";
import type { LaunchRequest, Machine, Runtime, RuntimeCapabilities } from "#runtime/runtime.ts";
import { type PretendedKvm, pretendKvm } from "#test/support/pretended-kvm.ts";
import {
  createQemuScene,
  launchRequest,
  never,
  nextEvent,
  type QemuScene,
  runInGuest,
  saveTemplate,
  testImage,
} from "#test/support/qemu-scene.ts";
import { moveGuest } from "#test/support/move-guest.ts";
import { waitFor } from "#test/support/wait-for.ts";

const BOOT_MS = 300_000;

let kvm: PretendedKvm;
let scenes: readonly [QemuScene, QemuScene];
let runtime: Runtime;
let capabilities: RuntimeCapabilities;

before(async () => {
  kvm = await pretendKvm();
  scenes = [await createQemuScene(), await createQemuScene()];
  ({ runtime, capabilities } = await scenes[0].startRuntime(kvm.qemuPath));
});

after(async () => {
  await Promise.all(scenes.map((scene) => scene.end()));
  await kvm[Symbol.asyncDispose]();
});

async function start(request: LaunchRequest): Promise<Machine> {
  const machine = await runtime.launch({ ...request, instanceId: randomUUID() }, never);
  const event = await unlessAborted(nextEvent(machine.events[Symbol.asyncIterator]()), AbortSignal.timeout(BOOT_MS));
  assert.equal(event.kind, "ready");
  return machine;
}

const end = (machine: Machine) => machine.shutdown({ timeoutMs: 0, force: true });
const processorOf = async (host: Runtime, machine: Machine): Promise<string> =>
  /^model name.*/m.exec(await runInGuest(host, machine, "echo; grep 'model name' /proc/cpuinfo"))?.[0] ?? "";

describe("a node whose guests may not use KVM yet", () => {
  it("says so, and knows which processors it can emulate", async () => {
    assert.deepEqual([capabilities.accelerator, capabilities.lacksKvm], ["tcg", true]);
    assert.equal(capabilities.acceleratorReason, "guests may not open /dev/kvm: Operation not permitted");
    const request = launchRequest(await testImage(), { cpu: "Skylake-Server" });
    await assert.rejects(
      runtime.launch(request, never),
      /this node lacks .*avx512f.* for the processor Skylake-Server/,
    );
  });

  it("lets a guest run guests only if its VM asks for it, although the default model has the feature", async () => {
    for (const cpu of ["", "qemu64,+svm"]) {
      const machine = await start(launchRequest(await testImage(), { cpu }));
      assert.equal(/ svm /.test(await runInGuest(runtime, machine, "grep flags /proc/cpuinfo")), cpu !== "", cpu);
      await end(machine);
    }
  });

  it("uses KVM as soon as it works, and still continues a guest that was suspended without it", async () => {
    const request = launchRequest(await testImage(), { cpu: "host" });
    const first = await start(request);
    const flags = await runInGuest(runtime, first, "kept=in-memory; grep flags /proc/cpuinfo");
    assert.match(flags, / avx2 /);
    assert.doesNotMatch(flags, / svm /);
    await runtime.suspend(first.vmId);
    await end(first);
    await kvm.allow();
    await waitFor("the node to use KVM", () => capabilities.accelerator === "kvm");
    assert.deepEqual([capabilities.lacksKvm, capabilities.machineType], [false, "microvm"]);
    const second = await start(request);
    assert.equal(second.hardware?.accelerator, "tcg");
    assert.match(await runInGuest(runtime, second, "echo; echo $kept"), /^in-memory/m);
    await end(second);
  });

  it("then gives guests a microvm with a clock, and the processor that the cluster has in common, and passes QEMU's complaints on", async () => {
    const ofCluster = { commonCpu: "Nehalem-v1", commonAddressBits: 39 };
    const machine = await runtime.launch(launchRequest(await testImage(), {}, ofCluster), never);
    const words = (await readFile(`/proc/${machine.pid}/cmdline`, "utf8")).replaceAll("\0", " ");
    for await (const event of machine.events) {
      if (event.kind !== "warned" || !event.message.startsWith("QEMU")) continue;
      assert.match(event.message, /^QEMU reports: host doesn't support requested feature/);
      break;
    }
    await end(machine);
    assert.equal(machine.hardware?.accelerator, "kvm");
    assert.match(
      words,
      /-machine microvm,\S*rtc=on.* -cpu Nehalem-v1,-vmx,-svm,host-phys-bits=on,host-phys-bits-limit=39 /,
    );
    // This is the width of an emulated processor.
    assert.deepEqual([capabilities.processor?.addressBits, machine.hardware?.addressBits], [40, 39]);
  });
});

describe("a guest on a microvm", () => {
  it("keeps its processor model through a suspension, a template and a migration, and powers off", async () => {
    await runtime.stop();
    ({ runtime } = await scenes[0].startRuntime(undefined, "tcg"));
    // The kernel's log may have forgotten the frequency, which the guest needs without KVM.
    const megahertz = Number(/^cpu MHz\s*: ([\d.]+)/m.exec(await readFile("/proc/cpuinfo", "utf8"))?.[1] ?? 2000);
    const commandLine = `tsc_early_khz=${Math.round(megahertz * 1000)}`;
    const network = { kind: "user", ports: [], egress: false } as const;
    const request = launchRequest(await testImage(), { machine: "microvm", cpu: "Nehalem", commandLine, network });
    const first = await start(request);
    const { machineType, cpu } = first.hardware ?? assert.fail();
    assert.deepEqual([machineType, cpu], ["microvm", "Nehalem-v1"]);
    await runInGuest(runtime, first, "kept=in-memory");
    await runtime.suspend(first.vmId);
    await end(first);

    const second = await start({ ...request, spec: { ...request.spec, cpu: "Westmere" } });
    const image = await saveTemplate(scenes[0], runtime, second.vmId, request);
    await end(second);
    const cloned = { ...request, image, vmId: randomUUID() };
    const clone = await start(cloned);

    const { runtime: other } = await scenes[1].startRuntime(undefined, "tcg");
    const moved = await moveGuest(other, cloned, clone);
    await end(clone);
    assert.deepEqual(
      [second, clone, moved].map(({ hardware }) => hardware?.cpu),
      [cpu, cpu, cpu],
    );
    assert.match(await processorOf(other, moved), /Nehalem/);
    assert.match(await runInGuest(other, moved, "echo; echo $kept"), /^in-memory/m);
    assert.equal((await moved.shutdown({ timeoutMs: 60_000, force: false })).exit.cause, "shutdown");
  });
});
