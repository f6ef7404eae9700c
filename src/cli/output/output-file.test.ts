import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempDisposable, open, readFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { ACL, getAttribute, setAttribute } from "#test/support/file-attributes.ts";
import { openOutputFile } from "./output-file.ts";

async function createScene(script: string) {
  const folder = await mkdtempDisposable(join(tmpdir(), "blixard-output-"));
  const io = new FakeCliIo();
  const shell = (line: string) => execFileSync("sh", ["-ec", line], { cwd: folder.path, encoding: "utf8" });
  async function write(name: string, { isSecret = false, isComplete = true } = {}): Promise<void> {
    await using file = await openOutputFile(resolve(folder.path, name), { stdout: io.stdout, mode: 0o600, isSecret });
    await file.write(Buffer.from("new\n"));
    if (isComplete) await file.finish();
  }
  shell(`echo the old one >file; chmod 664 file; ${script}`);
  return { ...folder, io, shell, write };
}

test("links and hard links stay, and their file changes only when its content is complete", async () => {
  for (const link of ["ln -s", "ln"]) {
    await using scene = await createScene(`${link} file name`);
    await scene.write("name", { isComplete: false });
    assert.equal(scene.shell("cat file"), "the old one\n");
    await scene.write("name");
    assert.equal(scene.shell("test file -ef name; cat file; stat -c %a file; ls -A"), "new\n664\nfile\nname\n");
  }
});

test("a file keeps its ACL, without which its group could read it, and its other attributes", async () => {
  await using scene = await createScene("");
  const path = join(scene.path, "file");
  const attributes = { "system.posix_acl_access": ACL, "user.origin": Buffer.from("mine") };
  for (const [name, value] of Object.entries(attributes)) setAttribute(path, name, value);
  await scene.write("file");
  assert.deepEqual(
    Object.keys(attributes).map((name) => getAttribute(path, name)),
    Object.values(attributes),
  );
  assert.equal(scene.shell("cat file"), "new\n");
});

test("a file whose folder takes no new files changes only when its content is complete", async () => {
  await using scene = await createScene("");
  const before = await readFile("/proc/self/comm", "utf8");
  await scene.write("/proc/self/comm", { isComplete: false });
  assert.equal(await readFile("/proc/self/comm", "utf8"), before);
});

test("a link to a missing file is refused", async () => {
  await using scene = await createScene("ln -s missing name");
  await assert.rejects(scene.write("name"), /is a link to a file that does not exist/);
});

test("standard output, a descriptor and a file in /proc get the content", async () => {
  await using scene = await createScene("");
  await using opened = await open(join(scene.path, "file"));
  for (const name of ["/dev/fd/1", `/dev/fd/${opened.fd}`, "/proc/self/comm"]) await scene.write(name);
  assert.deepEqual([scene.io.output, await opened.readFile("utf8")], ["new\n", "new\n"]);
  assert.match(await readFile("/proc/self/comm", "utf8"), /^new/);
});

test("a file keeps its owner and its mount, but other users get no secret", async (context) => {
  if (!hasRoot(context)) return;
  await using scene = await createScene("chown 7:8 file; touch source mounted; mkfifo pipe; chown 7 pipe");
  await scene.write("file");
  assert.equal(scene.shell("stat -c %u:%g:%a file"), "7:8:664\n");
  await scene.write("file", { isSecret: true });
  assert.equal(scene.shell("stat -c %u:%g:%a file"), "0:0:600\n");
  await assert.rejects(scene.write("pipe", { isSecret: true }), /belongs to another user/);
  scene.shell("mount --bind source mounted");
  await scene.write("mounted").finally(() => scene.shell("umount mounted"));
  assert.equal(scene.shell("cat source"), "new\n");
});

test("the wait for the reader of a named pipe ends with its signal", async () => {
  await using scene = await createScene("mkfifo pipe");
  const options = { stdout: scene.io.stdout, mode: 0o600, signal: AbortSignal.abort() };
  await assert.rejects(openOutputFile(join(scene.path, "pipe"), options), { code: "FILE_UNUSABLE" });
});
