import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { mkdir, mkdtemp, rm, statfs, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, it } from "node:test";
import { findCacheDir } from "#config/paths.ts";
import type { SnapshotChange } from "../rules/vm-snapshot.ts";
import { findTool } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { hasRoot } from "#test/support/capability.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { changeSnapshots } from "../protocol/change-snapshots.ts";
import { checkCopy, recordCopy } from "./check-copy.ts";
import { createConfinement } from "#runtime/qemu/host/confinement.ts";
import { openSnapshotDisks, type SnapshotDisksOptions } from "./snapshot-disks.ts";
import { type VmDirectory, vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";

const tools = { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) };
const files = ["root.qcow2", "disk-data.qcow2"];
let timeMs = 1_000;
const clock = { now: () => timeMs++ };

describe("snapshots of a stopped VM", () => {
  let root: string;
  let directory: VmDirectory;

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), "blixard-snapshots-"));
    directory = vmDirectoryOf(root, "vm");
  });
  afterEach(() => rm(root, { recursive: true, force: true }));

  const open = (machine?: SnapshotDisksOptions["machine"]) =>
    openSnapshotDisks({
      vmId: "vm",
      directory,
      machine,
      host: {
        confinement: createConfinement({ tools, directories: undefined }),
        tools,
        telemetry: createMemoryTelemetry(),
      },
    });
  const change = (kind: SnapshotChange["kind"], name: string) =>
    changeSnapshots(open(), { kind, name, operationId: randomUUID() }, clock);
  const run = (name: string, ...args: readonly string[]): Promise<string> =>
    runCommandOrThrow({ command: findTool(name, tools), args, timeoutMs: 30_000 });

  async function createDisks(): Promise<void> {
    await mkdir(directory.guest, { recursive: true });
    for (const file of files) {
      await run("qemu-img", "create", "-q", "-f", "qcow2", join(directory.guest, file), "8M");
    }
  }

  it("need a disk", async () => {
    await assert.rejects(change("create", "one"), { code: "SNAPSHOT_UNSUPPORTED" });
  });

  it("are never mistaken for older ones whose record was deleted", async () => {
    await createDisks();
    const [disk = ""] = files.map((file) => join(directory.guest, file));
    await change("create", "one");
    await rm(directory.snapshots);
    await run("qemu-img", "resize", "-q", disk, "9M");
    await change("create", "one");
    await run("qemu-img", "resize", "-q", disk, "10M");
    await change("restore", "one");
    assert.match(await run("qemu-img", "info", disk), /virtual size: 9 MiB/);
  });

  it("include a disk that the guest had not got when they were made", async () => {
    await createDisks();
    const snapshots = { take: async () => "running", discard: async () => {} };
    const disks = open({ note: { disks: ["root"] }, snapshots } as unknown as SnapshotDisksOptions["machine"]);
    await disks.take("one");
    assert.deepEqual([await disks.contains("root", "one"), await disks.contains("data", "one")], [false, true]);
    await disks.discard("one");
    assert.equal(await disks.contains("data", "one"), false);
  });

  it("change nothing if the file of a disk was replaced", async () => {
    await createDisks();
    const [root = "", data = ""] = files.map((file) => join(directory.guest, file));
    await change("create", "one");
    await run("qemu-img", "resize", "-q", root, "9M");
    await run("qemu-img", "create", "-q", "-f", "qcow2", data, "8M");
    await assert.rejects(change("restore", "one"), { code: "SNAPSHOT_NOT_FOUND", message: /^disk data has no/ });
    assert.match(await run("qemu-img", "info", root), /virtual size: 9 MiB/);
    await change("delete", "one");
    assert.deepEqual((await open().readRecord()).snapshots, []);
  });

  it("do not make a copy look truncated when a VM that has failed over goes back to a smaller disk", async () => {
    await createDisks();
    const data = join(directory.guest, "disk-data.qcow2");
    await change("create", "one");
    await run("qemu-img", "resize", "-q", data, "16M");
    await run("qemu-io", "-c", "write 8M 4M", data);
    await recordCopy(directory, files);
    await change("restore", "one");
    assert.equal(await checkCopy(directory), undefined);
  });

  it("do not hide that a copy was truncated", async () => {
    await createDisks();
    const data = join(directory.guest, "disk-data.qcow2");
    await change("create", "one");
    await run("qemu-io", "-c", "write 0 4M", data);
    await recordCopy(directory, files);
    await truncate(data, 2 ** 21);
    await change("restore", "one");
    assert.match((await checkCopy(directory)) ?? "", /was truncated$/);
  });

  it("leave nothing behind if the node's disk is full, and none is lost", async (test) => {
    if (!hasRoot(test)) return;
    await run("mount", "-t", "tmpfs", "-o", "size=2m", "none", root);
    try {
      await createDisks();
      const { disks } = await change("create", "one");
      assert.deepEqual(disks, ["root", "data"]);
      const filler = join(root, "filler");
      // With one free page, the first disk gets the snapshot, and the second one does not.
      for (const freePages of [0, 1]) {
        const { bavail, bsize } = await statfs(root);
        await writeFile(filler, Buffer.alloc((bavail - freePages) * bsize));
        await assert.rejects(change("create", "two"), { code: "DISK_FULL" });
        await rm(filler);
        await change("restore", "one");
        for (const file of files) {
          const tags = await run("qemu-img", "snapshot", "-l", join(directory.guest, file));
          assert.deepEqual(tags.match(/blixard-\d+/g), ["blixard-1"]);
        }
      }
    } finally {
      await run("umount", root);
    }
  });
});
