/** Reads disks that `mkfs.ext4` has made, as those of Blixard 0.1.0. test/integration/container-layers.test.ts has our own. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdir, mkdtempDisposable, open, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { imageConfigOf } from "#model/image/image-config.ts";
import { MKE2FS_CONFIG } from "#model/image/mke2fs-config.ts";
import { findTool } from "#process/find-tool.ts";
import { imageTools } from "#test/support/image-files.ts";
import { readDiskConfig } from "./disk-config.ts";
import { formatProgramScript } from "./formats/program-script.ts";

const run = promisify(execFile);
const config = imageConfigOf({ config: { Cmd: ["/app"], Env: [`LONG=${"x".repeat(9_000)}`], User: "web" } });

async function makeDisk(folder: string, files: Readonly<Record<string, string>>): Promise<string> {
  const [root, disk, settings] = [join(folder, "root"), join(folder, "disk.raw"), join(folder, "mke2fs.conf")];
  await mkdir(join(root, ".blixard"), { recursive: true });
  for (const [name, content] of Object.entries(files)) await writeFile(join(root, name), content);
  await writeFile(settings, MKE2FS_CONFIG);
  await run(findTool("mkfs.ext4", imageTools.tools), ["-q", "-d", root, disk, "16M"], {
    env: { MKE2FS_CONFIG: settings },
  });
  return disk;
}

test("the script of an earlier release is read from a raw disk and from a compressed one", async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-config-"));
  // Their data lies between the blocks of the root folder, which then needs a tree of extents.
  const others = Array.from({ length: 120 }, (_, index) => [`-${"f".repeat(240)}${index}`, "data"] as const);
  const path = await makeDisk(folder.path, {
    ...Object.fromEntries(others),
    ".blixard/program": formatProgramScript(config),
  });
  assert.deepEqual(await readDiskConfig({ path, format: "raw" }), config);
  await run(findTool("qemu-img", imageTools.tools), ["convert", "-c", "-O", "qcow2", path, `${path}.qcow2`]);
  assert.deepEqual(await readDiskConfig({ path: `${path}.qcow2`, format: "qcow2" }), config);
});

test("a disk with a damaged configuration, or without one, has none", async () => {
  for (const files of [{}, { ".blixard/config.json": "{" }, { ".blixard/program": "reboot" }]) {
    await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-config-"));
    assert.equal(await readDiskConfig({ path: await makeDisk(folder.path, files), format: "raw" }), undefined);
  }
});

test("nonsense in the file system's own data never makes the reader fail", async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-config-"));
  const path = await makeDisk(folder.path, { ".blixard/config.json": "{}" });
  await using disk = await open(path, "r+");
  const start = (await disk.read(Buffer.alloc(2 ** 20), 0, 2 ** 20, 0)).buffer;
  const rootInode = start.readUInt32LE(4096 + 8) * 4096 + 256;
  const ranges = [[1024, 0x64] as const, [4096, 12] as const, [rootInode, 64] as const];
  let lost = 0;
  for (const offset of ranges.flatMap(([first, length]) => Array.from({ length }, (_, index) => first + index))) {
    await disk.write(Buffer.of(0xff), 0, 1, offset);
    if ((await readDiskConfig({ path, format: "raw" })) === undefined) lost++;
    await disk.write(start, offset, 1, offset);
  }
  assert.ok(lost > 10, "the damage must reach what the reader uses");
  assert.deepEqual(await readDiskConfig({ path, format: "raw" }), imageConfigOf({}));
});
