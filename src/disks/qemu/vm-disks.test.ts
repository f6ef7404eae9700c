import assert from "node:assert/strict";
import {
  type FileHandle,
  mkdir,
  mkdtemp,
  open,
  readdir,
  readlink,
  rename,
  rm,
  stat,
  truncate,
  writeFile,
} from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { afterEach, beforeEach, describe, it } from "node:test";
import type { DiskFormat, MaterializedImage } from "#model/image/image.ts";
import { findCacheDir } from "#config/paths.ts";
import { findTool } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { ensureDisks, type EnsureDisksOptions } from "./vm-disks.ts";
import { hasRoot, isRoot } from "#test/support/capability.ts";

const MEBIBYTE = 1024 * 1024;
const tools = { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) };

describe("a VM's disks", () => {
  let root: string;
  let dir: string;

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), "blixard-disks-"));
    dir = join(root, "guest");
  });
  afterEach(() => rm(root, { recursive: true, force: true }));

  function options(more: Partial<EnsureDisksOptions>, disk?: { path: string; format: DiskFormat }): EnsureDisksOptions {
    const image: MaterializedImage = {
      digest: "sha256:x",
      kernelPath: undefined,
      initrdPath: undefined,
      disk: disk === undefined ? undefined : { ...disk, firmware: "bios" },
      commandLine: "",
      guestAgent: false,
    };
    return {
      dir,
      image,
      rootSizeBytes: 0,
      isRootPersistent: true,
      disks: [],
      areMade: false,
      user: undefined,
      findQemuImg: () => findTool("qemu-img", tools),
      signal: new AbortController().signal,
      ...more,
    };
  }

  const scratch = { name: "scratch", sizeBytes: 64 * MEBIBYTE, kind: "ephemeral" } as const;

  it("use no space, have the requested size, and are only accessible to their owner", async () => {
    const user = isRoot ? { uid: 12_345, gid: 12_346 } : undefined;
    await ensureDisks(options({ disks: [scratch], user }));
    const path = join(dir, "disk-scratch.qcow2");
    const file = await stat(path);
    assert.match(await qemuImg("info", path), /virtual size: 64 MiB/);
    assert.ok(file.blocks * 512 < MEBIBYTE);
    assert.equal(file.mode & 0o777, 0o600);
    if (user !== undefined) assert.deepEqual([file.uid, file.gid], [user.uid, user.gid]);
  });

  it("stay as they are when the guest starts again, and grow if their size has changed", async () => {
    const [first] = await ensureDisks(options({ disks: [scratch] }));
    assert.equal(first?.growToBytes, undefined);
    const { ino } = await stat(join(dir, "disk-scratch.qcow2"));
    const larger = { ...scratch, sizeBytes: 65 * MEBIBYTE };
    const [again] = await ensureDisks(options({ disks: [larger] }));
    assert.equal(again?.growToBytes, larger.sizeBytes);
    assert.equal((await stat(join(dir, "disk-scratch.qcow2"))).ino, ino);
  });

  it("are never replaced by empty ones after a guest has used them, unless they are ephemeral", async () => {
    const path = await touch(join(root, "image.raw"));
    await truncate(path, MEBIBYTE);
    const image = { path, format: "raw" } as const;
    const data = { ...scratch, name: "data", kind: "persistent" } as const;
    await ensureDisks(options({ disks: [scratch, data] }, image));
    for (const [file, name] of [
      ["disk-data.qcow2", "data"],
      ["root.qcow2", "root"],
    ] as const) {
      await rename(join(dir, file), join(root, file));
      await rm(join(dir, "disk-scratch.qcow2"));
      const again = options({ disks: [scratch, data], areMade: true }, image);
      await assert.rejects(ensureDisks(again), { code: "DISK_MISSING", message: new RegExp(`disk ${name} .*${file}`) });
      assert.ok(!(await readdir(dir)).includes(file));
      await rename(join(root, file), join(dir, file));
      assert.equal((await ensureDisks(again)).length, 3);
    }
    await rm(dir, { recursive: true });
    await assert.rejects(ensureDisks(options({ disks: [data], areMade: true })), { code: "DISK_MISSING" });
    await ensureDisks(options({ isRootPersistent: false, areMade: true }, image));
  });

  for (const format of ["raw", "qcow2"] as const) {
    it(`begin as an overlay over a ${format} image, with the size of its disk`, async () => {
      const path = join(root, `image.${format}`);
      if (format === "raw") await truncate(await touch(path), 24 * MEBIBYTE);
      else await qemuImg("create", "-q", "-f", "qcow2", path, String(24 * MEBIBYTE));
      const disks = await ensureDisks(options({ disks: [scratch] }, { path, format }));
      assert.deepEqual(
        disks.map((disk) => [disk.name, disk.format, disk.base?.format]),
        [
          ["root", "qcow2", format],
          ["scratch", "qcow2", undefined],
        ],
      );
      const info = JSON.parse(await qemuImg("info", "--output=json", join(dir, "root.qcow2"))) as Record<
        string,
        unknown
      >;
      assert.equal(info["virtual-size"], 24 * MEBIBYTE);
      const larger = options({ dir: join(root, `larger-${format}`), rootSizeBytes: 40 * MEBIBYTE }, { path, format });
      await ensureDisks(larger);
      assert.match(await qemuImg("info", join(larger.dir, "root.qcow2")), /virtual size: 40 MiB/);
      assert.equal(info["backing-filename-format"], format);
    });
  }

  it("are created again after an interrupted attempt", async () => {
    await mkdir(dir);
    await writeFile(join(dir, "disk-scratch.qcow2.partial"), "half");
    await ensureDisks(options({ disks: [scratch] }));
    assert.match(await qemuImg("info", join(dir, "disk-scratch.qcow2")), /virtual size: 64 MiB/);
  });

  it("are complete on the host's disk before they get their names, so that none is empty or missing after a power failure", async (test) => {
    await using anyFile = await open(root, "r");
    const synced: string[] = [];
    test.mock.method(Object.getPrototypeOf(anyFile) as FileHandle, "sync", async function (this: FileHandle) {
      synced.push(basename(await readlink(`/proc/self/fd/${this.fd}`)));
    });
    await ensureDisks(options({ disks: [scratch] }));
    assert.deepEqual(synced, ["disk-scratch.qcow2.partial", "guest"]);
  });

  it("refuse an image whose format does not match its description", async () => {
    const path = join(root, "image.qcow2");
    await writeFile(path, "nothing of the kind, but long enough");
    await assert.rejects(ensureDisks(options({}, { path, format: "qcow2" })), { code: "IMAGE_INVALID" });
  });

  it("report a full disk", async (test) => {
    if (!hasRoot(test)) return;
    const small = join(root, "small");
    await mkdir(small);
    await run("mount", "-t", "tmpfs", "-o", "size=64k", "none", small);
    try {
      const path = await touch(join(root, "image.raw"));
      await truncate(path, 24 * MEBIBYTE);
      const full = options({ dir: join(small, "guest") }, { path, format: "raw" });
      await assert.rejects(ensureDisks(full), { code: "DISK_FULL" });
    } finally {
      await run("umount", small);
    }
  });

  async function touch(path: string): Promise<string> {
    await writeFile(path, "");
    return path;
  }

  function run(name: string, ...args: readonly string[]): Promise<string> {
    return runCommandOrThrow({ command: findTool(name, tools), args, timeoutMs: 30_000 });
  }

  function qemuImg(...args: readonly string[]): Promise<string> {
    return run("qemu-img", ...args);
  }
});
