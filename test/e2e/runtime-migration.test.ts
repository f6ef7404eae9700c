/** A real guest moves between two QEMU runtimes, as between two hosts. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { compose, Transform } from "node:stream";
import { after, before, describe, it } from "node:test";
import type { LaunchRequest, Machine, Runtime } from "#runtime/runtime.ts";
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
import { awaitGuest, moveGuest } from "#test/support/move-guest.ts";
import { waitFor } from "#test/support/wait-for.ts";

const MEBIBYTE = 1024 * 1024;
/** Its type is 1, and its four bytes of data say that nothing has failed. */
const RETURN_PATH_SHUT = Buffer.from([0, 1, 0, 4, 0, 0, 0, 0]);

let scenes: readonly QemuScene[];
let hosts: readonly Runtime[];
let request: LaunchRequest;

before(async () => {
  scenes = [await createQemuScene(), await createQemuScene()];
  hosts = await Promise.all(scenes.map(async (scene) => (await scene.startRuntime()).runtime));
  const path = join(scenes[0]?.root ?? "", "disk.raw");
  await writeFile(path, "");
  await truncate(path, 8 * MEBIBYTE);
  const image = { ...(await testImage()), disk: { path, format: "raw", firmware: "bios" } as const };
  request = launchRequest(image, {
    network: { kind: "user", ports: [], egress: false },
    disks: [{ name: "data", sizeBytes: 16 * MEBIBYTE, kind: "persistent" }],
  });
});

after(() => Promise.all(scenes.map((scene) => scene.end())));

const end = (machine: Machine) => machine.shutdown({ timeoutMs: 0, force: true });

describe("a running guest", () => {
  it("takes its ephemeral root disk along if it is a clone, with what the template has and what it has erased", async () => {
    const [from, to] = hosts;
    assert.ok(from !== undefined && to !== undefined && scenes[0] !== undefined);
    const plain = launchRequest(request.image, { rootDisk: "ephemeral" });
    const original = await from.launch(plain, never);
    await nextEvent(original.events[Symbol.asyncIterator]());
    await runInGuest(from, original, "echo template >/dev/vda; echo erased | dd of=/dev/vda seek=4096; sync");
    const cloned = {
      ...plain,
      vmId: randomUUID(),
      instanceId: randomUUID(),
      image: await saveTemplate(scenes[0], from, original.vmId, plain),
    };
    await end(original);
    const clone = await from.launch(cloned, never);
    await nextEvent(clone.events[Symbol.asyncIterator]());
    await runInGuest(
      from,
      clone,
      "dd if=/dev/zero of=/dev/vda seek=4096 count=1; echo own | dd of=/dev/vda seek=8192; sync",
    );
    const moved = await moveGuest(to, cloned, clone);
    await end(clone);
    const seen = await runInGuest(to, moved, "echo 3 >/proc/sys/vm/drop_caches; echo; tr -d '\\0' </dev/vda");
    assert.match(seen, /^template\r\nown\r\n/m);
    await end(moved);
    await to.remove(moved.vmId);
  });

  it("continues on another host with its memory, its disks and the right time, and runs on if the next one ends", async () => {
    const [from, to] = hosts;
    assert.ok(from !== undefined && to !== undefined);
    const first = await from.launch(request, never);
    assert.equal((await nextEvent(first.events[Symbol.asyncIterator]())).kind, "ready");
    await runInGuest(from, first, "kept=in-memory; echo on-disk >/dev/vda; echo more >/dev/sda");
    const warnings: Error[] = [];
    process.on("warning", (warning) => warnings.push(warning));
    const second = await moveGuest(to, request, first);
    assert.deepEqual(warnings, []);
    await end(first);
    await from.remove(first.vmId);
    const seen = await runInGuest(to, second, "echo; echo $kept; head -n 1 /dev/vda; head -n 1 /dev/sda; date +now=%s");
    assert.match(seen, /^in-memory\r\non-disk\r\nmore\r\n/m);
    const seconds = Number(/now=(\d+)/.exec(seen)?.[1]);
    assert.ok(Math.abs(seconds - Date.now() / 1000) < 10, `its clock says ${seconds}`);

    const third = await awaitGuest(from, request, second);
    const sending = second.migration.send(async (channel) => {
      const connection = await third.migration.openArrival(channel);
      // Both disks are copied by now, and its memory is on its way.
      await end(third);
      return connection;
    }, never);
    await assert.rejects(sending, { code: "NODE_UNREACHABLE", message: /the other node/ });
    assert.match(await runInGuest(to, second, "echo; echo $kept"), /^in-memory/m);

    // The daemon ends at the moment when the guest is halted.
    const fourth = await awaitGuest(from, request, second);
    const isHalted = Promise.withResolvers<void>();
    const interrupted = second.migration.send(async (channel) => {
      // The other hypervisor's last answer says that it has the guest, and never arrives.
      const answers = new Transform({
        transform(chunk: Buffer, _encoding, done) {
          if (chunk.includes(RETURN_PATH_SHUT)) isHalted.resolve();
          else done(null, chunk);
        },
      });
      return compose(await fourth.migration.openArrival(channel), answers);
    }, never);
    interrupted.catch(() => undefined);
    await isHalted.promise;
    await to.stop();
    await assert.rejects(interrupted);
    await end(fourth);
    const { runtime } = (await scenes[1]?.startRuntime()) ?? assert.fail();
    const [recovered] = await runtime.recover();
    assert.ok(recovered?.kind === "running");
    const { machine } = recovered;
    await machine.resume();
    assert.match(await runInGuest(runtime, machine, "echo; echo $kept"), /^in-memory/m);
    const fifth = await moveGuest(from, request, machine);
    await end(machine);
    await runtime.remove(machine.vmId);

    // Its own hypervisor ends while it is sent.
    const sixth = await awaitGuest(runtime, request, fifth);
    const connect = async (channel: number) => {
      if (channel === 0) await end(fifth);
      return sixth.migration.openArrival(channel);
    };
    const failure = await waitFor("the guest to have reported on its new host", async () => {
      const message = await fifth.migration.send(connect, never).then(() => "it was sent", String);
      return !message.includes("still booting") && message;
    });
    assert.match(failure, /the connection to the hypervisor ended during the transfer/);
    await end(sixth);
  });
});
