/** Guests that continue from a saved one: the QEMU runtime alone, with real guests. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { statSync } from "node:fs";
import { open, readdir, readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import type { MaterializedImage } from "#model/image/image.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import { withPreparedGuests } from "#runtime/qemu/prepared-guests.ts";
import type { QemuRuntime } from "#runtime/qemu/qemu-runtime.ts";
import type { Machine, Runtime } from "#runtime/runtime.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { hasRoot } from "#test/support/capability.ts";
import {
  createQemuScene,
  launchRequest,
  never,
  nextEvent,
  type QemuScene,
  runInGuest,
  saveTemplate,
  testImage,
  waitForRightTime,
} from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

let scene: QemuScene;
let runtime: QemuRuntime;
let image: MaterializedImage;
let template: MaterializedImage;
const guestSpec: Partial<VmSpec> = { network: { kind: "user", ports: [], egress: false } };

before(async () => {
  scene = await createQemuScene();
  ({ runtime } = await scene.startRuntime());
  image = await testImage();
});

after(() => scene.end());

async function launchReady(request: ReturnType<typeof launchRequest>): Promise<Machine> {
  const machine = await runtime.launch(request, never);
  const event = await nextEvent(machine.events[Symbol.asyncIterator]());
  assert.equal(event.kind, "ready");
  return machine;
}

const end = (machine: Machine) => machine.shutdown({ timeoutMs: 0, force: true });

test("a guest whose disk takes longer to copy than its memory can become a template", async () => {
  const path = join(scene.root, "full");
  const piece = Buffer.alloc(2 ** 20, "data");
  await writeFile(
    path,
    Array.from({ length: 1_024 }, () => piece),
  );
  const source = await launchReady(
    launchRequest({ ...image, disk: { path, format: "raw", firmware: "bios" } }, guestSpec),
  );
  await using saved = await runtime.save(source.vmId, never);
  let lastPiece: Uint8Array | undefined;
  for await (const data of saved.data) lastPiece = data;
  assert.ok(lastPiece !== undefined && piece.equals(lastPiece), "the end of the disk was copied");
  await end(source);
});

test("a member of a group loses what it wrote at each start, and continues its template again", async () => {
  const path = join(scene.root, "fresh");
  await writeFile(path, Buffer.alloc(2 ** 20));
  const withDisk = { ...image, disk: { path, format: "raw", firmware: "bios" } } as const;
  const request = launchRequest(withDisk, { ...guestSpec, rootDisk: "ephemeral" });
  const source = await launchReady(request);
  await runInGuest(runtime, source, "echo disk >/dev/vda; echo memory >/tmp/note; sync");
  const saved = await saveTemplate(scene, runtime, source.vmId, request);
  await end(source);
  const member = { ...request, vmId: randomUUID(), image: saved, startsFresh: true };
  for (const hasDisks of [false, true]) {
    const machine = await launchReady({ ...member, instanceId: randomUUID(), hasDisks });
    const read = "echo 3 >/proc/sys/vm/drop_caches; echo; head -n 1 /dev/vda; cat /tmp/note";
    assert.match(await runInGuest(runtime, machine, read), /^disk\r\nmemory\r\n/m);
    await runInGuest(runtime, machine, "echo changed >/dev/vda; sync");
    await end(machine);
  }
});

describe("a guest that continues from a template", () => {
  test("has its own random numbers, names and addresses, and the disk as the saved guest has written it", async () => {
    const path = join(scene.root, "empty");
    await writeFile(path, Buffer.alloc(2 ** 20));
    const withDisk = { ...image, disk: { path, format: "raw", firmware: "bios" } } as const;
    const request = launchRequest(withDisk, guestSpec);
    const source = await launchReady(request);
    // The disk stays open, because the kernel writes everything when it is closed.
    await runInGuest(runtime, source, "exec 5<>/dev/vda; echo written >&5");
    template = await saveTemplate(scene, runtime, source.vmId, { image: withDisk, spec: request.spec });
    // VMs boot from it on nodes with another version of QEMU.
    assert.equal((await readFile(template.disk?.path ?? "")).toString("latin1", 0, 7), "written");
    const countBytes = async (): Promise<void> => {
      await using saved = await runtime.save(source.vmId, never);
      let bytes = 0;
      for await (const { length } of saved.data) bytes += length;
      assert.equal(
        bytes,
        saved.files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
      );
    };
    // Two templates of the same guest at the same time do not get each other's files.
    await Promise.all([countBytes(), countBytes()]);
    const seen = new Set<string>();
    const questions = [
      "head -c 32 /dev/urandom | sha256sum",
      "cat /proc/sys/kernel/random/boot_id",
      "cat /sys/class/net/eth0/address",
      "hostname",
      "cat /sys/firmware/qemu_fw_cfg/by_name/opt/org.blixard/name/raw",
      "hostname -f || echo unknown",
    ];
    const ask = `echo; ${questions.map((question) => `echo answer=$(${question})`).join("; ")}`;
    const clones = await Promise.all(
      ["one", "two"].map((vmName) => launchReady({ ...launchRequest(template, request.spec), vmName })),
    );
    for (const machine of [source, ...clones]) {
      const output = await runInGuest(runtime, machine, ask);
      for (const [, answer = ""] of output.matchAll(/^answer=(\S+)/gm)) seen.add(answer);
      await waitForRightTime(runtime, machine);
    }
    // The last three have the same answer.
    assert.equal(seen.size, 3 * (questions.length - 2), [...seen].join(" "));
    for (const machine of [source, ...clones]) await end(machine);
  });

  test("cannot write the memory that it shares with the others, whatever its QEMU does", async (context) => {
    if (!hasRoot(context)) return;
    const clone = await launchReady(launchRequest(template, guestSpec));
    const proc = `/proc/${clone.pid}`;
    const { size } = await stat(template.guest?.memoryPath ?? "");
    const held = (await readdir(`${proc}/fd`)).filter(
      (fd) => statSync(`${proc}/fd/${fd}`, { throwIfNoEntry: false })?.size === size,
    );
    assert.notDeepEqual(held, []);
    for (const fd of held) {
      const isWritable = /^flags:\s*\d+[12]$/m.test(await readFile(`${proc}/fdinfo/${fd}`, "utf8"));
      await using file = await open(`${proc}/fd/${fd}`, isWritable ? "r+" : "r");
      // It could write to its descriptor, or open the file again.
      const script = "printf x >&0 || { chmod 666 /proc/self/fd/0; printf x 1<>/proc/self/fd/0; }";
      const { uid, gid } = await stat(`${proc}/task`);
      const { status, stderr } = spawnSync("sh", ["-c", script], { uid, gid, stdio: [file.fd, "pipe", "pipe"] });
      assert.ok(uid !== 0 && status !== 0 && status !== null, String(stderr));
    }
    await end(clone);
  });

  test("can be suspended like any other", async () => {
    const request = launchRequest(template, guestSpec);
    const clone = await launchReady(request);
    await runInGuest(runtime, clone, "kept=in-memory");
    await runtime.suspend(clone.vmId);
    await end(clone);
    const resumed = await launchReady({ ...request, instanceId: randomUUID() });
    assert.match(await runInGuest(runtime, resumed, "echo; echo $kept"), /^in-memory/m);
    await end(resumed);
  });

  test("boots instead on a node with another version of QEMU, and the log says why", async () => {
    assert.ok(template.guest !== undefined);
    const guest = { ...template.guest, machine: { ...template.guest.machine, hypervisorVersion: "1.0" } };
    const request = launchRequest({ ...template, guest }, guestSpec);
    const machine = await runtime.launch(request, never);
    const boots = async ({ pid }: Machine) => !(await readFile(`/proc/${pid}/cmdline`, "utf8")).includes("-incoming");
    assert.ok(await boots(machine));
    const [warning] = scene.telemetry.logs.filter(({ message }) => message.includes("so the VM boots"));
    assert.match(
      warning?.message ?? "",
      /saved on another machine \(QEMU 1\.0, this node has .*Create the template again/,
    );
    await machine.shutdown({ timeoutMs: 0, force: true });
    // The saved memory does not match what this guest has written since.
    const restarted = await runtime.launch({ ...request, image: template, instanceId: randomUUID() }, never);
    assert.ok(await boots(restarted));
    await end(restarted);
  });

  test("boots only once on such a node, if the template was made from an image", async () => {
    assert.ok(template.guest !== undefined);
    const guest = { ...template.guest, machine: { ...template.guest.machine, hypervisorVersion: "1.0" } };
    const { preparing, start } = prepareGuests({ ...template, guest: { ...guest, fromImage: true } }, false);
    await bootFirst(start);

    const vmId = randomUUID();
    const second = await start(vmId);
    assert.ok(!second.hasBooted, "it continues from the prepared guest");
    await runInGuest(preparing, second.machine, "echo kept >/dev/vda; sync");
    await end(second.machine);
    const restarted = await start(vmId);
    assert.ok(restarted.hasBooted);
    assert.match(await runInGuest(preparing, restarted.machine, "echo; head -c 4 /dev/vda; echo"), /^kept/m);
    await end(restarted.machine);
    assert.equal((await preparing.keptVmIds()).length, (await runtime.keptVmIds()).length, "no guest is left");
  });

  test("boots only once for an image without a template, with warm start", async () => {
    const { start } = prepareGuests(image, true);
    await bootFirst(start);
    const second = await start(randomUUID());
    assert.ok(!second.hasBooted, "it continues from the prepared guest");
    await end(second.machine);
  });
});

type Start = (vmId: string) => Promise<{ readonly machine: Machine; readonly hasBooted: boolean }>;

/** A node that prepares guests by itself. `start` starts a VM of the image on it. */
function prepareGuests(from: MaterializedImage, warmStart: boolean): { preparing: Runtime; start: Start } {
  const { telemetry, root } = scene;
  const preparing = withPreparedGuests(runtime, {
    directory: join(root, "data", "prepared"),
    warmStart,
    availableMemoryBytes: () => Infinity,
    clock: createSystemClock(),
    telemetry,
  });
  const request = launchRequest(from, guestSpec);
  const start: Start = async (vmId) => {
    const machine = await preparing.launch({ ...request, vmId, instanceId: randomUUID() }, never);
    const ready = await nextEvent(machine.events[Symbol.asyncIterator]());
    assert.ok(ready.kind === "ready");
    return { machine, hasBooted: ready.boot?.replacedBootMs === undefined };
  };
  return { preparing, start };
}

/** Ends the first VM when the guest for the next ones is prepared. */
async function bootFirst(start: Start): Promise<void> {
  const countPrepared = (): number =>
    scene.telemetry.logs.filter(({ message }) => message.startsWith("prepared a guest")).length;
  const before = countPrepared();
  const first = await start(randomUUID());
  assert.ok(first.hasBooted);
  await waitFor("the prepared guest", () => countPrepared() > before);
  await end(first.machine);
}
