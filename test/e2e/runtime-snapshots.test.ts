/** Snapshots of the disks of a real guest, which writes all the time. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFile, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, it } from "node:test";
import type { SnapshotChange, SnapshotRecord } from "#disks/rules/vm-snapshot.ts";
import type { LaunchRequest, Machine, Runtime } from "#runtime/runtime.ts";
import { findTool } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import {
  launchRequest,
  logTextOf,
  never,
  nextEvent,
  runInGuest,
  testTools,
  useQemuScenes,
} from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

const MEBIBYTE = 1024 * 1024;
/** Each number is first on one disk, then on the other. It is printed when it is on both. */
const COUNT =
  "i=0; while :; do i=$((i+1)); for d in vda sda; do printf %08d $i | dd of=/dev/$d conv=fsync 2>/dev/null; done; echo at=$i.; done";
const READ = "echo; head -c 8 /dev/vda; echo; head -c 8 /dev/sda; echo";

const scenes = useQemuScenes();

async function requestWithDisks(): Promise<LaunchRequest> {
  const path = join(scenes.scene.root, "disk.raw");
  await writeFile(path, "");
  await truncate(path, 8 * MEBIBYTE);
  const image = { ...scenes.image, disk: { path, format: "raw", firmware: "bios" } as const };
  const data = { name: "data", sizeBytes: 16 * MEBIBYTE, kind: "persistent" } as const;
  return launchRequest(image, { onNodeLoss: "hold", rootDisk: "persistent", disks: [data] });
}

async function boot(runtime: Runtime, request: LaunchRequest, hasDisks = true): Promise<Machine> {
  const machine = await runtime.launch({ ...request, instanceId: randomUUID(), hasDisks }, never);
  assert.equal((await nextEvent(machine.events[Symbol.asyncIterator]())).kind, "ready");
  return machine;
}

const change = (kind: SnapshotChange["kind"], name: string): SnapshotChange => ({
  kind,
  name,
  operationId: randomUUID(),
});

async function readNumbers(runtime: Runtime, machine: Machine): Promise<readonly [number, number]> {
  const [, first, second] = /(\d{8})\r\n(\d{8})\r\n/.exec(await runInGuest(runtime, machine, READ)) ?? [];
  return [Number(first), Number(second)];
}

/** Names of the snapshots in the files of the disks. */
async function tagsOf(vmId: string): Promise<readonly string[]> {
  const directory = join(scenes.scene.vmsDir, vmId, "guest");
  const outputs = ["root.qcow2", "disk-data.qcow2"].map((name) =>
    runCommandOrThrow({
      command: findTool("qemu-img", testTools),
      args: [
        "snapshot",
        "-l",
        "-U",
        `json:{"driver":"qcow2","file":{"driver":"file","filename":"${name}"},"backing":null}`,
      ],
      cwd: directory,
      timeoutMs: 60_000,
    }),
  );
  return (await Promise.all(outputs)).flatMap((text) => text.match(/blixard-\d+/g) ?? []);
}

describe("a snapshot", () => {
  it("has all disks at one moment although the guest writes, and brings them back as often as needed", async () => {
    const { runtime } = await scenes.scene.startRuntime();
    const request = await requestWithDisks();
    const { vmId } = request;
    const first = await boot(runtime, request, false);
    await using console = await first.console(never);
    await console.write(Buffer.from(`${COUNT}\n`));
    const written = async (): Promise<number> =>
      Math.max(0, ...[...(await logTextOf(runtime, vmId)).matchAll(/at=(\d+)\./g)].map(([, count]) => Number(count)));
    await waitFor("the guest to write", async () => (await written()) > 3);
    const before = await written();
    const snapshot = await runtime.changeSnapshots(vmId, change("create", "one"));
    const after = await written();
    assert.deepEqual([snapshot.disks, snapshot.guest], [["root", "data"], "frozen"]);
    await waitFor("the guest to write more", async () => (await written()) > after + 3);
    await assert.rejects(runtime.changeSnapshots(vmId, change("restore", "one")), { code: "VM_STATE_CONFLICT" });
    await first.shutdown({ timeoutMs: 0, force: true });

    await runtime.changeSnapshots(vmId, change("create", "two"));
    // The VM gets a larger disk and another one.
    const more = { name: "more", sizeBytes: MEBIBYTE, kind: "persistent" } as const;
    const larger = { name: "data", sizeBytes: 32 * MEBIBYTE, kind: "persistent" } as const;
    const changed = { ...request, spec: { ...request.spec, diskSizeBytes: 12 * MEBIBYTE, disks: [larger, more] } };
    await runtime.changeSnapshots(vmId, change("restore", "one"));
    const second = await boot(runtime, changed);
    const [onRoot, onData] = await readNumbers(runtime, second);
    assert.ok(onRoot === onData || onRoot === onData + 1, `${onRoot} and ${onData} are of one moment`);
    assert.ok(onData >= before && onRoot <= after + 1, `${onData} is between ${before} and ${after}`);
    assert.match(
      await runInGuest(runtime, second, "cat /sys/block/vda/size /sys/block/sd?/size"),
      /24576\r\n65536\r\n2048/,
    );
    await runInGuest(runtime, second, "echo new >/dev/vda; echo new >/dev/sda; echo new >/dev/sdb; sync");
    await runtime.changeSnapshots(vmId, change("create", "three"));
    await second.shutdown({ timeoutMs: 0, force: true });

    await runtime.changeSnapshots(vmId, change("restore", "one"));
    const third = await boot(runtime, changed);
    assert.deepEqual(await readNumbers(runtime, third), [onRoot, onData]);
    assert.match(await runInGuest(runtime, third, "head -n 1 /dev/sdb"), /new\r\n/, "it is in no snapshot");
    await runtime.changeSnapshots(vmId, change("delete", "one"));
    await third.shutdown({ timeoutMs: 0, force: true });
    await runtime.changeSnapshots(vmId, change("delete", "three"));
    const names = (await runtime.listSnapshots(vmId)).map(({ name }) => name);
    assert.deepEqual([names, (await tagsOf(vmId)).length], [["two"], 2]);
    await runtime.remove(vmId);
    assert.deepEqual(await runtime.listSnapshots(vmId), []);
  });

  it("is complete or absent after a crash of the daemon", async () => {
    const crashed = (await scenes.scene.startRuntime()).runtime;
    const request = await requestWithDisks();
    const { vmId } = request;
    const recordPath = join(scenes.scene.vmsDir, vmId, "snapshots.json");
    const leave = async (change: (record: SnapshotRecord) => SnapshotRecord): Promise<void> =>
      writeFile(recordPath, JSON.stringify(change(JSON.parse(await readFile(recordPath, "utf8")) as SnapshotRecord)));
    const first = await boot(crashed, request, false);
    await runInGuest(crashed, first, "printf 00000001 >/dev/vda; printf 00000001 >/dev/sda; sync");
    await crashed.changeSnapshots(vmId, change("create", "kept"));
    await crashed.changeSnapshots(vmId, change("create", "half"));
    // The disks had it already, but not the record.
    await leave(({ snapshots, ...record }) => ({
      ...record,
      snapshots: snapshots.slice(0, 1),
      discarded: snapshots.slice(1).map(({ tag }) => tag),
    }));
    await crashed.stop();

    const { runtime } = await scenes.scene.startRuntime();
    const [recovered] = await runtime.recover();
    assert.ok(recovered?.kind === "running");
    assert.deepEqual(
      (await runtime.listSnapshots(vmId)).map(({ name }) => name),
      ["kept"],
    );
    assert.equal((await tagsOf(vmId)).length, 2, "nothing is left of the other one");
    await runInGuest(runtime, recovered.machine, "printf 00000002 >/dev/vda; printf 00000002 >/dev/sda; sync");
    await recovered.machine.shutdown({ timeoutMs: 0, force: true });
    // No disk was back yet.
    await leave((record) => ({ ...record, restoring: record.snapshots[0] }));
    assert.deepEqual(await readNumbers(runtime, await boot(runtime, request)), [1, 1]);
  });
});
