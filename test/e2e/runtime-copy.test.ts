/** The disks of a real guest are copied to a second QEMU runtime, as to another host, and the VM starts there. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFile, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import type { SnapshotChange } from "#disks/rules/vm-snapshot.ts";
import { findTool } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import type { CopyRoute } from "#runtime/other-hosts.ts";
import type { CopyAtRest, LaunchRequest, Machine, Runtime } from "#runtime/runtime.ts";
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
  testTools,
} from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { succeeds } from "#base/waiting.ts";
import { readBaseline } from "#disks/qemu/baseline-file.ts";
import { vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";
import { UNKNOWN_DISK_LIMIT } from "#disks/rules/copy-limits.ts";

const MEBIBYTE = 1024 * 1024;
/** Each number is printed when it is on the disk. */
const COUNT = "i=0; while :; do i=$((i+1)); printf %08d $i | dd of=/dev/sda conv=fsync 2>/dev/null; echo at=$i.; done";

let scenes: readonly [QemuScene, QemuScene];
let hosts: readonly [Runtime, Runtime];
let request: LaunchRequest;

before(async () => {
  scenes = [await createQemuScene(), await createQemuScene()];
  const [first, second] = scenes;
  hosts = [(await first.startRuntime()).runtime, (await second.startRuntime()).runtime];
  const path = join(scenes[0].root, "disk.raw");
  await writeFile(path, "");
  await truncate(path, 8 * MEBIBYTE);
  const image = { ...(await testImage()), disk: { path, format: "raw", firmware: "bios" } as const };
  request = launchRequest(image, {
    diskCopies: 2,
    onNodeLoss: "hold",
    rootDisk: "persistent",
    network: { kind: "user", ports: [], egress: false },
    disks: [{ name: "data", sizeBytes: 16 * MEBIBYTE, kind: "persistent" }],
  });
});

after(() => Promise.all((scenes ?? []).map((scene) => scene.end())));

async function boot(host: Runtime, hasDisks: boolean, copy?: CopyAtRest): Promise<Machine> {
  const machine = await host.launch({ ...request, instanceId: randomUUID(), hasDisks, copy }, never);
  const event = await nextEvent(machine.events[Symbol.asyncIterator]());
  assert.equal(event.kind, "ready", JSON.stringify(event));
  return machine;
}

/** From the beginning of a disk whose process was killed. */
async function readStart(path: string): Promise<string> {
  const target = join(scenes[0].root, "number");
  const args = ["dd", "-U", "-O", "raw", "bs=512", "count=1", `if=${path}`, `of=${target}`];
  await runCommandOrThrow({ command: findTool("qemu-img", testTools), args, timeoutMs: 60_000 });
  return readFile(target, "utf8");
}

const readNumber = async (path: string): Promise<number> => Number((await readStart(path)).slice(0, 8));
const readRoot = async (host: 0 | 1): Promise<string | undefined> =>
  (await readStart(join(scenes[host].vmsDir, request.vmId, "guest", "root.qcow2"))).split("\n")[0];

function routeTo(host: Runtime, epoch: number): CopyRoute {
  return {
    epoch,
    nodeId: "other",
    host: "127.0.0.1",
    connect: () => host.openCopy(request.vmId, () => UNKNOWN_DISK_LIMIT),
  };
}

/** Moves the guest to a host that has a complete copy, and whose disks are the copy from then on. */
async function swap(from: Runtime, machine: Machine, to: Runtime, epoch: number): Promise<Machine> {
  const { vmId } = request;
  const arriving = { ...request, instanceId: randomUUID(), hasDisks: true, arriving: machine.migration.state };
  const channels = new Set<number>();
  async function send(target: Machine): Promise<void> {
    const connect = (channel: number) => (channels.add(channel), target.migration.openArrival(channel));
    await machine.migration.send(connect, never);
  }
  const calledOff = await to.launch({ ...arriving, instanceId: randomUUID() }, never);
  await send(calledOff);
  await calledOff.shutdown({ timeoutMs: 0, force: true });
  await machine.resume();
  await runInGuest(from, machine, "echo stayed >/dev/sda; sync");

  const moved = await to.launch(arriving, never);
  await moved.diskCopy.prepare();
  await send(moved);
  assert.deepEqual([...channels], [0], "only the memory is sent");
  await to.closeCopy(vmId);
  await moved.diskCopy.takeOver(epoch);
  await moved.migration.arrive();
  await machine.shutdown({ timeoutMs: 0, force: true });
  await from.keepCopy({ ...request, hasDisks: true, epoch }, never);
  assert.equal(await moved.diskCopy.begin(routeTo(from, epoch), { isComplete: true }, never), 0);
  return moved;
}

describe("a guest that takes over", () => {
  it("has no network until it is connected, also by the next daemon", async () => {
    const scene = await createQemuScene();
    await using _ = { [Symbol.asyncDispose]: () => scene.end() };
    const { runtime } = await scene.startRuntime();
    const held = await runtime.launch({ ...request, instanceId: randomUUID(), holdsNetwork: true }, never);
    await nextEvent(held.events[Symbol.asyncIterator]());
    const readCarrier = "echo carrier=$(cat /sys/class/net/eth0/carrier)";
    assert.match(await runInGuest(runtime, held, readCarrier), /carrier=0/);
    await runtime.stop();

    const { runtime: next } = await scene.startRuntime();
    const [recovered] = await next.recover();
    assert.ok(recovered?.kind === "running");
    await recovered.machine.connectNetwork?.();
    await waitFor("the carrier", async () => /carrier=1/.test(await runInGuest(next, recovered.machine, readCarrier)));
  });
});

describe("a copy of a VM's disks", () => {
  it("has every write that the guest saw completed, whatever ended, and continues after a shutdown, and keeps snapshots through a move and a failover", async () => {
    const [here, there] = hosts;
    const { vmId } = request;
    const machine = await boot(here, false);
    await runInGuest(here, machine, "echo before >/dev/vda; sync");
    const disksBefore = (await machine.usage()).disks;
    await there.keepCopy({ ...request, hasDisks: false, epoch: 7 }, never);
    await machine.diskCopy.begin(routeTo(there, 7), {}, never);

    await using console = await machine.console(never);
    await console.write(Buffer.from(`${COUNT}\n`));
    const written = async (): Promise<number> =>
      Math.max(0, ...[...(await logTextOf(hosts[0], vmId)).matchAll(/at=(\d+)\./g)].map(([, count]) => Number(count)));
    await waitFor("the guest to write", async () => (await written()) > 3);
    await here.stop();
    const readCopy = (): Promise<number> => readNumber(join(scenes[1].vmsDir, vmId, "guest", "disk-data.qcow2"));
    const reached = await readCopy();
    await waitFor("the guest to write without a daemon", async () => (await readCopy()) > reached + 3);
    hosts = [(await scenes[0].startRuntime()).runtime, there];
    const [recovered] = await hosts[0].recover();
    assert.ok(recovered?.kind === "running");
    const { machine: adopted } = recovered;
    const begun = await written();
    await adopted.diskCopy.begin(routeTo(there, 7), { isComplete: true }, never);
    await waitFor("the guest to write for the next daemon", async () => (await written()) > begun + 3);
    const { disks } = await adopted.usage();
    assert.deepEqual([disks.length, disksBefore.length], [2, 2], "the disks are still known");

    process.kill(adopted.pid ?? 0, "SIGKILL");
    await exitOf(adopted);
    assert.equal(await adopted.diskCopy.atRest(), undefined, "after a crash, the two may differ");
    const acknowledged = await written();
    const copied = await readCopy();
    assert.ok(copied === acknowledged || copied === acknowledged + 1, `${acknowledged} written, ${copied} copied`);

    // The VM got another disk before it starts from the copy. Then the first host gets the next one.
    await hosts[0].remove(vmId);
    const added = { name: "more", sizeBytes: MEBIBYTE, kind: "persistent" } as const;
    request = { ...request, spec: { ...request.spec, disks: [...request.spec.disks, added] } };
    const second = await boot(there, true);
    assert.match(await runInGuest(there, second, "echo; head -n 1 /dev/vda; ls /dev/sd?"), /^before\r\n.*\/dev\/sdb/ms);
    const snapshots = (host: Runtime, kind: SnapshotChange["kind"], name: string, copy?: CopyRoute) =>
      host.changeSnapshots(vmId, { kind, name, operationId: randomUUID() }, copy);
    await runInGuest(there, second, "echo early >/dev/vda; sync");
    await snapshots(there, "create", "early");
    await runInGuest(there, second, "echo late >/dev/vda; sync");
    const [back] = hosts;
    await back.keepCopy({ ...request, hasDisks: false, epoch: 8 }, never);
    await second.diskCopy.begin(routeTo(back, 8), {}, never);
    for (const name of ["late", "unwanted"]) await snapshots(there, "create", name, routeTo(back, 8));
    await snapshots(there, "delete", "unwanted", routeTo(back, 8));

    const moved = await swap(there, second, back, 9);
    assert.equal((await nextEvent(moved.events[Symbol.asyncIterator]())).kind, "ready");
    assert.match(await runInGuest(back, moved, "echo; head -n 1 /dev/sda; echo moved >/dev/vda; sync"), /^stayed/m);
    assert.deepEqual(await moved.diskCopy.scrub({ isUrgent: true }, never), []);

    await moved.shutdown({ timeoutMs: 60_000, force: false });
    const restarted = await boot(back, true, await moved.diskCopy.atRest());
    assert.equal(await restarted.diskCopy.begin(routeTo(there, 9), { isComplete: true }, never), 0);
    assert.equal(await readRoot(1), "moved");
    await runInGuest(back, restarted, "echo restarted >/dev/vda; sync");
    assert.equal(await readRoot(1), "restarted");
    await restarted.shutdown({ timeoutMs: 60_000, force: false });
    await snapshots(back, "restore", "early", routeTo(there, 9));
    assert.deepEqual([await readRoot(0), await readRoot(1)], ["early", "early"]);
    assert.deepEqual(
      (await there.listSnapshots(vmId)).map(({ name }) => name),
      ["early", "late"],
    );
    await snapshots(there, "restore", "late");
    assert.equal(await readRoot(1), "late");
  });

  it("stays complete through a snapshot without a guest, a suspension, and a restart of the daemon", async () => {
    request = { ...request, vmId: "suspended" };
    const { vmId } = request;
    const [here, there] = hosts;
    const route = routeTo(there, 2);
    const first = await boot(here, false);
    await there.keepCopy({ ...request, hasDisks: false, epoch: route.epoch }, never);
    await first.diskCopy.begin(route, {}, never);
    await first.shutdown({ timeoutMs: 60_000, force: false });
    await here.changeSnapshots(vmId, { kind: "create", name: "stopped", operationId: randomUUID() }, route);
    const second = await boot(here, true, await here.readCopyAtRest(vmId));
    assert.equal(await second.diskCopy.begin(route, { isComplete: true }, never), 0);

    await runInGuest(here, second, "word=resumed; echo suspended >/dev/vda; sync");
    await here.suspend(vmId);
    await second.shutdown({ timeoutMs: 0, force: true });
    await here.stop();
    const { runtime: next } = await scenes[0].startRuntime();
    hosts = [next, there];
    await next.recover();
    const resumed = await boot(next, true, await next.readCopyAtRest(vmId));
    assert.equal(await resumed.diskCopy.begin(route, { isComplete: true }, never), 0);
    await runInGuest(next, resumed, "echo $word >/dev/vda; sync");
    assert.equal(await readRoot(1), "resumed");
    assert.deepEqual(await resumed.diskCopy.scrub({ isUrgent: true }, never), []);
    await resumed.shutdown({ timeoutMs: 0, force: true });
    assert.equal(await next.readCopyAtRest(vmId), undefined);
  });

  it("logs where the guest writes, and renews and ends that log while a backup holds the disks", async () => {
    const disks = [{ name: "data", sizeBytes: 48 * MEBIBYTE, kind: "persistent" } as const];
    request = { ...request, vmId: "logged", spec: { ...request.spec, disks } };
    const { vmId, image } = request;
    const [there, here] = hosts;
    async function loggedRanges() {
      const baseline = await readBaseline(vmDirectoryOf(scenes[1].vmsDir, vmId));
      return baseline?.suspects.find(({ disk }) => disk === "data")?.ranges;
    }
    async function fillAndRenew(): Promise<void> {
      await runInGuest(here, machine, "dd if=/dev/zero of=/dev/sda bs=1M count=48; sync");
      // A log of up to 32 MiB stays. If the renewal comes while the guest still writes, that much can follow it.
      async function isShort(): Promise<boolean> {
        const ranges = await loggedRanges();
        return ranges !== undefined && ranges.reduce((sum, { length }) => sum + length, 0) <= 32 * MEBIBYTE;
      }
      await waitFor("a short log", isShort);
      await runInGuest(here, machine, "echo mark | dd of=/dev/sda bs=1M seek=1 conv=fsync");
      assert.deepEqual((await loggedRanges())?.[0], { offset: MEBIBYTE, length: 2 ** 16 });
    }
    const machine = await boot(here, false);
    await there.keepCopy({ ...request, hasDisks: false, epoch: 2 }, never);
    await machine.diskCopy.begin(routeTo(there, 2), {}, never);
    const over = new AbortController();
    const keeping = succeeds(machine.diskCopy.keep(over.signal));
    await fillAndRenew();
    {
      await using backup = await here.backups.read({ vmId, image }, never);
      await fillAndRenew();
      assert.deepEqual(await machine.diskCopy.scrub({ isUrgent: true }, never), []);
      over.abort();
      await keeping;
      await machine.diskCopy.end();
      assert.equal(await loggedRanges(), undefined);
      await runInGuest(here, machine, "echo alone >/dev/sda; sync");
      await backup.commit();
    }
    assert.match(await runInGuest(here, machine, "echo later >/dev/sda; sync; echo; head -n 1 /dev/sda"), /^later/m);
    await machine.shutdown({ timeoutMs: 0, force: true });
  });
});
