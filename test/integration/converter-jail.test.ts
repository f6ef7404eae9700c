/** What /proc says about the programs that convert images and make file systems, while they run. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, readlinkSync } from "node:fs";
import { copyFile, mkdir, mkdtemp, readFile, realpath, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { PassThrough, Readable } from "node:stream";
import { after, before, describe, it } from "node:test";
import { gzipSync, zstdCompressSync } from "node:zlib";
import type { ImageStore } from "#image/image-store.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { idRanges, RANGE_SIZE } from "#process/jail/user-ids.ts";
import { prepareFileSystem } from "#disks/qemu/file-system.ts";
import { createDisk, diskFileName, makeDisksDirectory, replaceFile } from "#disks/qemu/vm-disks.ts";
import { createConfinement } from "#runtime/qemu/host/confinement.ts";
import { vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { aKernel, aRawDisk, imageTools, openImageStore } from "#test/support/image-files.ts";
import { archiveOfLayers, tarOf } from "#test/support/layer-image.ts";
import { waitFor } from "#test/support/wait-for.ts";

const never = new AbortController().signal;
const CAPABILITY_BITS = { chown: 0, dac_override: 1, fowner: 3, fsetid: 4, mknod: 27, setfcap: 31 };
const HARMLESS = ["/dev/null", "/dev/urandom", "/proc"];
let directory: string;
let tools: FindToolOptions;
let images: ImageStore;

const readProc = (pid: number, name: string): string => readFileSync(`/proc/${pid}/${name}`, "utf8");

/** Those of our descendants whose command line begins like this. */
function findProcesses(start: string, parent = process.pid): readonly number[] {
  try {
    const children = readProc(parent, `task/${parent}/children`).split(" ").filter(Boolean).map(Number);
    const own = parent !== process.pid && readProc(parent, "cmdline").startsWith(start);
    return [...(own ? [parent] : []), ...children.flatMap((child) => findProcesses(start, child))];
  } catch {
    return [];
  }
}

/** Checks what all programs in the jail have in common, and returns the rest. */
function inspect(pid: number) {
  const status = readProc(pid, "status");
  const uid = Number(/^Uid:\t(\d+)/m.exec(status)?.[1]);
  assert.notEqual(uid, 0);
  assert.match(status, new RegExp(`^Uid:(\\t${uid}){4}\\nGid:(\\t${uid}){4}$`, "m"));
  assert.match(status, /^NoNewPrivs:\t1\nSeccomp:\t2$/m);
  for (const kind of ["pid", "mnt", "net", "ipc"]) {
    assert.notEqual(readlinkSync(`/proc/${pid}/ns/${kind}`), readlinkSync(`/proc/self/ns/${kind}`), kind);
  }
  for (const path of ["/etc/passwd", join(directory, "secret"), join(directory, "images", "chunks")]) {
    assert.equal(existsSync(`/proc/${pid}/root${path}`), false, path);
  }
  const bits = status.match(/(?<=^Cap\w+:\t)\w+/gm)?.reduce((all, set) => all | BigInt(`0x${set}`), 0n) ?? -1n;
  const held = Object.entries(CAPABILITY_BITS).filter(([, bit]) => bits & (1n << BigInt(bit)));
  assert.equal(bits, BigInt(held.reduce((sum, [, bit]) => sum + 2 ** bit, 0)));
  const mounts = readProc(pid, "mountinfo").trim().split("\n");
  const writable = mounts.map((line) => line.split(" ").slice(4, 6)).filter(([, flags]) => flags?.startsWith("rw"));
  // A device node or a setuid program that it makes has no effect.
  for (const [path = "", flags = ""] of writable)
    if (!path.startsWith("/dev/")) assert.match(flags, /nosuid,nodev/, path);
  const writes = writable.map(([path = ""]) => (path.startsWith(directory) ? basename(path) : path)).toSorted();
  return { uid, capabilities: held.map(([name]) => name), writes };
}

/** Lets each program continue after it was inspected. */
async function inspectPrograms(work: Promise<unknown>) {
  let hasEnded = false;
  const ending = work.finally(() => (hasEnded = true));
  ending.catch(() => undefined);
  const seen = new Map<number, ReturnType<typeof inspect> & { name: string }>();
  await waitFor("the end of the programs", () => {
    for (const pid of findProcesses(`/bin/sh\0${directory}/bin/`)) {
      const [sleeper] = findProcesses("sleep\0", pid);
      // Until it has become `sleep`, the child of a script has the command line of that script.
      if (sleeper === undefined || sleeper === pid || seen.has(pid)) continue;
      try {
        seen.set(pid, { name: readProc(pid, "comm").trim(), ...inspect(pid) });
      } finally {
        process.kill(sleeper, "SIGKILL");
      }
    }
    return hasEnded;
  });
  await ending;
  return {
    uids: [...new Set([...seen.values()].map(({ uid }) => uid))],
    programs: [...seen.values()].map(({ name, capabilities, writes }) => [name, capabilities, writes]),
  };
}

async function importDisk(disk: Buffer, data: AsyncIterable<Buffer> = Readable.from([disk])): Promise<void> {
  const kernel = aKernel(2048);
  const files = [
    { role: "kernel", sizeBytes: kernel.length },
    { role: "disk", sizeBytes: disk.length },
  ];
  async function* send(): AsyncGenerator<Buffer> {
    yield kernel;
    yield* data;
  }
  using _imported = await images.import({ name: "app", files, operationId: "op" }, send(), never);
}

const isConverter = (uid: number): boolean => uid >= idRanges.converters && uid < idRanges.converters + RANGE_SIZE;

describe("programs that convert images and make file systems", { skip: skipWithoutRoot() }, () => {
  before(async () => {
    directory = await realpath(await mkdtemp(join(tmpdir(), "blixard-converters-")));
    await writeFile(join(directory, "secret"), "");
    for (const folder of ["bin", "lib"]) await mkdir(join(directory, folder));
    // The real program follows when the test has ended `sleep`. The jail shows the `lib` beside a `bin`.
    for (const name of ["xz", "qemu-img", "mkfs.ext4"]) {
      await copyFile(findTool(name, imageTools.tools), join(directory, "lib", name));
      const script = `#!/bin/sh\n[ "$1" = create ] || sleep 600\nexec ${directory}/lib/${name} "$@"\n`;
      await writeFile(join(directory, "bin", name), script, { mode: 0o755 });
    }
    tools = { ...imageTools.tools, path: `${directory}/bin:${imageTools.tools.path}` };
    images = await openImageStore(join(directory, "images"), { tools });
  });
  after(async () => {
    await images.stop();
    await rm(directory, { recursive: true });
  });

  it("have no capabilities and no files when they convert a compressed disk", async () => {
    const vmdk = join(directory, "disk.vmdk");
    await writeFile(join(directory, "disk.raw"), aRawDisk(2 ** 20, "data"));
    execFileSync("qemu-img", ["convert", "-f", "raw", "-O", "vmdk", join(directory, "disk.raw"), vmdk]);
    const { uids, programs } = await inspectPrograms(importDisk(execFileSync("xz", { input: await readFile(vmdk) })));
    assert.deepEqual(programs, [
      ["xz", [], HARMLESS],
      ["qemu-img", [], HARMLESS],
    ]);
    assert.deepEqual(uids.map(isConverter), [true]);
  });

  it("have another user for each import, and include the decoders of gzip and zstd", async () => {
    const imports = [gzipSync, zstdCompressSync].map((pack) => {
      const [disk, data] = [pack(aRawDisk(2 ** 18)), new PassThrough()];
      data.write(disk.subarray(0, -1));
      return { done: importDisk(disk, data), finish: () => data.end(disk.subarray(-1)) };
    });
    try {
      const decoders = await waitFor("both decoders", () => {
        const found = findProcesses(`${process.execPath}\0`);
        return found.length === 2 && found.map(inspect);
      });
      assert.notEqual(decoders[0]?.uid, decoders[1]?.uid);
      for (const { uid, capabilities, writes } of decoders) {
        assert.deepEqual([isConverter(uid), capabilities, writes], [true, [], HARMLESS]);
      }
    } finally {
      for (const { finish } of imports) finish();
      await Promise.all(imports.map(({ done }) => done));
    }
  });

  it("can change only one folder when they convert a container image", async () => {
    const files = Array.from({ length: 20_000 }, (_, index) => ({ name: `file-${index}` }));
    const imported = importDisk(archiveOfLayers([tarOf(files)]));
    const [pid = 0] = await waitFor("the converter", () => {
      const found = findProcesses(`${process.execPath}\0`);
      return found.length > 0 && process.kill(found[0] ?? 0, "SIGSTOP") && found;
    });
    try {
      const { uid, capabilities, writes } = inspect(pid);
      assert.deepEqual([isConverter(uid), capabilities], [true, []]);
      assert.match(writes.filter((path) => !HARMLESS.includes(path)).join(), /^oci-\w+$/);
    } finally {
      process.kill(pid, "SIGCONT");
      await imported;
    }
    assert.deepEqual(readdirSync(join(directory, "images", "temporary")), []);
  });

  it("have the user of the VM and no capabilities when they format its disk", async () => {
    const directories = { vmsDir: join(directory, "vms"), usersDir: join(directory, "users"), runDir: directory };
    const host = { confinement: createConfinement({ tools, directories }), tools };
    const files = { vmId: "vm", directory: vmDirectoryOf(directories.vmsDir, "vm"), host };
    const disk = { name: "data", sizeBytes: 2 ** 24, kind: "persistent", path: "/data" } as const;
    const user = host.confinement.userOf("vm");
    await makeDisksDirectory(files.directory.guest);
    await replaceFile({ dir: files.directory.guest, user }, diskFileName(disk.name), (path) =>
      createDisk({ findQemuImg: () => findTool("qemu-img", tools), signal: never }, path, [], disk.sizeBytes),
    );
    const { uids, programs } = await inspectPrograms(prepareFileSystem(files, disk, never));
    assert.deepEqual(programs.slice(-2), [
      ["mkfs.ext4", [], [...HARMLESS, "formatting"]],
      ["qemu-img", [], [...HARMLESS, "disk-data.qcow2.partial", "formatting"]],
    ]);
    assert.deepEqual(uids, [user?.uid]);
    const raw = join(directory, "formatted.raw");
    execFileSync("qemu-img", ["convert", "-O", "raw", join(files.directory.guest, diskFileName(disk.name)), raw]);
    assert.match(String(execFileSync("debugfs", ["-R", "stat /", raw], { stdio: "pipe" })), /User: +0 +Group: +0 /);
  });
});
