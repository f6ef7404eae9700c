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
  testImage,
} from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

const MEBIBYTE = 1024 * 1024;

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

/** A machine on another host that waits for the guest. */
const awaitGuest = (host: Runtime, guest: Machine): Promise<Machine> =>
  host.launch({ ...request, vmId: guest.vmId, instanceId: randomUUID(), arriving: guest.migration.state }, never);

describe("a running guest", () => {
  it("continues on another host with its memory, its disks and the right time, and runs on if the next one ends", async () => {
    const [from, to] = hosts;
    assert.ok(from !== undefined && to !== undefined);
    const first = await from.launch(request, never);
    assert.equal((await nextEvent(first.events[Symbol.asyncIterator]())).kind, "ready");
    await runInGuest(from, first, "kept=in-memory; echo on-disk >/dev/vda; echo more >/dev/vdb");
    const second = await awaitGuest(to, first);
    const warnings: Error[] = [];
    process.on("warning", (warning) => warnings.push(warning));
    await first.migration.send((channel) => second.migration.openArrival(channel), never);
    assert.deepEqual(warnings, []);
    await second.migration.arrive();
    await end(first);
    await from.remove(first.vmId);
    const seen = await runInGuest(to, second, "echo; echo $kept; head -n 1 /dev/vda; head -n 1 /dev/vdb; date +now=%s");
    assert.match(seen, /^in-memory\r\non-disk\r\nmore\r\n/m);
    const seconds = Number(/now=(\d+)/.exec(seen)?.[1]);
    assert.ok(Math.abs(seconds - Date.now() / 1000) < 10, `its clock says ${seconds}`);

    const third = await awaitGuest(from, second);
    let connections = 0;
    const sending = second.migration.send(async (channel) => {
      const connection = await third.migration.openArrival(channel);
      // Both disks are copied by now, and its memory is on its way.
      if (++connections === 3) await end(third);
      return connection;
    }, never);
    await assert.rejects(sending, { code: "NODE_UNREACHABLE", message: /the other node/ });
    assert.match(await runInGuest(to, second, "echo; echo $kept"), /^in-memory/m);

    // The daemon ends at the moment when the guest is halted.
    const fourth = await awaitGuest(from, second);
    const isHalted = Promise.withResolvers<void>();
    let sendsMemory = false;
    const interrupted = second.migration.send(async (channel) => {
      sendsMemory ||= channel === 0;
      const connection = await fourth.migration.openArrival(channel);
      // The disks are equal by then, and only the last changes follow.
      const answers = new Transform({
        transform(chunk, _encoding, done) {
          if (sendsMemory) isHalted.resolve();
          else done(null, chunk);
        },
      });
      return channel === 0 ? connection : compose(connection, answers);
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
    const fifth = await awaitGuest(from, machine);
    await machine.migration.send((channel) => fifth.migration.openArrival(channel), never);
    await end(machine);
    await runtime.remove(machine.vmId);
    await fifth.migration.arrive();

    // Its own hypervisor ends while it is sent.
    const sixth = await awaitGuest(runtime, fifth);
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
