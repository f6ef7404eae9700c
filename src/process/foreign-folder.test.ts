import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { chmod, link, mkdir, mkdtempDisposable, readdir, rename, symlink, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { ForeignFolder } from "./foreign-folder.ts";

async function createScene() {
  const directory = await mkdtempDisposable(join(tmpdir(), "blixard-foreign-"));
  const at = (path: string): string => join(directory.path, path);
  await mkdir(at("root/sub"), { recursive: true, mode: 0o700 });
  await mkdir(at("outside"));
  await writeFile(at("root/sub/file"), "inside");
  await writeFile(at("outside/file"), "outside");
  const root = await ForeignFolder.open(at("root"));
  return { at, root, [Symbol.asyncDispose]: () => root[Symbol.asyncDispose]().then(directory.remove) };
}

async function read(folder: ForeignFolder, path: string): Promise<string> {
  await using file = await folder.openFile(path);
  return await file.readFile("utf8");
}

test("no link and no name leads out of a folder", async () => {
  await using scene = await createScene();
  const { at, root } = scene;
  await symlink(at("outside"), at("root/folder"));
  await symlink(at("outside/file"), at("root/sub/link"));
  assert.equal(await read(root, "sub/file"), "inside");
  for (const path of ["folder/file", "sub/link", "../outside/file", "sub/../../outside/file", at("outside/file")])
    await assert.rejects(read(root, path), { code: "FILE_UNUSABLE" }, path);
  await assert.rejects(root.openFolder("folder/new", 0o700), { message: `${at("root/folder")} is a symbolic link` });
  await assert.rejects(read(root, "sub/missing"), { code: "ENOENT", path: at("root/sub/missing") });
  assert.deepEqual(await readdir(at("outside")), ["file"]);
});

test("a folder that is replaced by a link while it is in use stays the same folder", async () => {
  await using scene = await createScene();
  await using sub = await scene.root.openFolder("sub");
  await rename(scene.at("root/sub"), scene.at("root/moved"));
  await symlink(scene.at("outside"), scene.at("root/sub"));
  assert.equal(await read(sub, "file"), "inside");
  await sub.remove("file");
  assert.deepEqual([await readdir(scene.at("root/moved")), await readdir(scene.at("outside"))], [[], ["file"]]);
});

test("a pipe, a device and a hard link that others could have made are not read", async () => {
  await using scene = await createScene();
  const { at, root } = scene;
  spawnSync("mkfifo", [at("root/pipe")]);
  await assert.rejects(read(root, "pipe"), /is not a plain file/);
  await using devices = await ForeignFolder.open("/dev");
  await assert.rejects(read(devices, "zero"), /is not a plain file/);
  await link(at("outside/file"), at("root/sub/second"));
  assert.equal(await read(root, "sub/second"), "outside", "only its owner can have made this link");
  await chmod(at("root/sub"), 0o777);
  await assert.rejects(read(root, "sub/second"), /is a hard link/);
});

test("a socket is not found through a link", async () => {
  await using scene = await createScene();
  await using server = createServer().listen(scene.at("root/own"));
  await once(server, "listening");
  await symlink("own", scene.at("root/other"));
  await using _own = await scene.root.findSocket("own");
  await assert.rejects(scene.root.findSocket("other"), /is a symbolic link/);
});

test("removing a folder removes its links, and not what they name", async () => {
  await using scene = await createScene();
  await symlink(scene.at("outside"), scene.at("root/sub/link"));
  await writeFile(Buffer.concat([Buffer.from(scene.at("root/sub/")), Buffer.from([0xff])]), "");
  for (const name of ["sub", "sub"]) await scene.root.remove(name);
  assert.deepEqual([await scene.root.list(), await readdir(scene.at("outside"))], [[], ["file"]]);
});
