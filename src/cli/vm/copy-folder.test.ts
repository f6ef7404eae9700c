import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import {
  chmod,
  link,
  mkdir,
  mkdtempDisposable,
  readdir,
  readFile,
  readlink,
  stat,
  symlink,
  writeFile,
} from "node:fs/promises";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { test, type TestContext } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { sendFolder } from "./copy-folder.ts";
import { copyOutBySsh } from "./copy-out-by-ssh.ts";
import type { Successor } from "../io.ts";

// Runs the guest's part in another folder of this machine. Records each connection, and what the guest says.
const SSH = `#!/bin/sh
while [ $# -gt 1 ]; do shift; done
cd "$GUEST_HOME"
[ ! -e ../code ] || exit "$(cat ../code)"
echo connected >>../connections
# The command of an earlier connection may still run.
{ sh -c "$1"; echo $? >../result.$$; } | tee -a ../said
exit "$(cat ../result.$$)"
`;

async function createScene() {
  const folder = await mkdtempDisposable(join(tmpdir(), "blixard-copy-"));
  const at = (path: string): string => join(folder.path, path);
  for (const name of ["bin", "guest", "here"]) await mkdir(at(name));
  await writeFile(at("bin/ssh"), SSH);
  await writeFile(at("bin/scp"), '#!/bin/sh\necho "scp $*"\n');
  for (const name of ["ssh", "scp"]) await chmod(at(`bin/${name}`), 0o755);
  const env = { ...process.env, PATH: [at("bin"), process.env["PATH"]].join(delimiter), GUEST_HOME: at("guest") };
  const run = ({ program, args }: Successor) => spawnSync(program, args, { cwd: at("here"), env, encoding: "utf8" });
  return {
    at,
    send: (source: string, path: string) => run(sendFolder({ vm: "web", path, source, target: `web:${path}` }, ["-4"])),
    async receive(paths: string | string[], target: string) {
      const io = new FakeCliIo({ environment: env });
      const copy = {
        vm: "web",
        user: "",
        sources: [paths].flat(),
        target: `${at("here")}/${target}`,
        keepsAllLinks: false,
      };
      const status = await copyOutBySsh({ io, signal: io.interrupted }, { ...copy, direction: "out" }, ["-4"]);
      return { status, stderr: io.errors };
    },
    [Symbol.asyncDispose]: () => folder.remove(),
  };
}

async function writeSite(folder: string): Promise<void> {
  await mkdir(join(folder, "sub dir"), { recursive: true });
  for (let index = 0; index < 200; index++) await writeFile(join(folder, `page-${index}`), `${index}`);
  await writeFile(join(folder, "sub dir", "-run"), "", { mode: 0o755 });
  await symlink("page-1", join(folder, "index"));
}

async function checkSite(folder: string): Promise<void> {
  assert.equal((await readdir(folder)).length, 202);
  assert.equal(await readFile(join(folder, "page-199"), "utf8"), "199");
  assert.equal(await readlink(join(folder, "index")), "page-1");
  assert.equal((await stat(join(folder, "sub dir", "-run"))).mode & 0o100, 0o100);
}

test("a folder with many files is copied into a guest without waiting for responses", async () => {
  await using scene = await createScene();
  await writeSite(scene.at("here/site"));
  assert.equal(scene.send("./site", "www").status, 0);
  await checkSite(scene.at("guest/www"));
  assert.equal(await readFile(scene.at("said"), "utf8"), "", "the guest has nothing to answer");
  assert.equal(await readFile(scene.at("connections"), "utf8"), "connected\n");
  // As with cp and scp, an existing folder gets the copy.
  for (const path of ["www", "~/www/", ""]) assert.equal(scene.send("./site/", path).status, 0);
  await checkSite(scene.at("guest/www/site"));
  await checkSite(scene.at("guest/site"));
  for (const path of ["no/such/folder", "missing/."]) assert.notEqual(scene.send("./site", path).status, 0);
});

test("a folder with many files is copied from a guest over one connection", async () => {
  await using scene = await createScene();
  await writeSite(scene.at("guest/it's a site"));
  assert.equal((await scene.receive("it's a site", "./copy")).status, 0);
  await checkSite(scene.at("here/copy"));
  assert.equal(await readFile(scene.at("connections"), "utf8"), "connected\n");
  assert.equal((await scene.receive("it's a site", "./copy")).status, 0);
  await checkSite(scene.at("here/copy/it's a site"));
  await assert.rejects(scene.receive("it's a site", "./missing/deeper"), { code: "FILE_UNUSABLE" });
  assert.match((await scene.receive("missing", ".")).stderr, /missing: no such file or folder/);
});

for (const failing of ["-cf", "-xof"]) {
  test(`a copy fails if only the tar with ${failing} fails`, async () => {
    await using scene = await createScene();
    for (const side of ["here", "guest"]) await writeSite(scene.at(`${side}/site`));
    const tar = `#!/bin/sh\nPATH=\${PATH#*:} tar "$@" && [ "$3" != ${failing} ]\n`;
    await writeFile(scene.at("bin/tar"), tar, { mode: 0o755 });
    assert.equal(scene.send("./site", "www").status, 1);
    // This machine unpacks without tar.
    if (failing === "-cf") assert.equal((await scene.receive("site", "./copy")).status, 1);
  });
}

test("scp copies into a guest without tar, and connection errors are shown", async () => {
  await using scene = await createScene();
  await writeFile(scene.at("code"), "99");
  assert.equal(scene.send(".", "notes").stdout, "scp -r -4 -- . web:notes\n");
  await writeFile(scene.at("code"), "255");
  assert.equal((await scene.receive("notes", "./notes")).status, 255);
  assert.equal(scene.send(".", "notes").status, 255);
  assert.deepEqual(await readdir(scene.at("here")), []);
});

test("a guest cannot create devices here", async (context: TestContext) => {
  if (!hasRoot(context)) return;
  await using scene = await createScene();
  await mkdir(scene.at("guest/data"));
  spawnSync("mknod", [scene.at("guest/data/disk"), "b", "8", "0"]);
  assert.ok((await stat(scene.at("guest/data/disk"))).isBlockDevice());
  const { status, stderr } = await scene.receive("data", "./data");
  assert.notEqual(status, 0);
  assert.match(stderr, /disk was not copied: devices/);
  assert.deepEqual(await readdir(scene.at("here/data")), []);
});

test("over SSH, a copy follows no link that is already here", async () => {
  await using scene = await createScene();
  for (const name of ["outside", "here/site", "guest/site/sub"]) await mkdir(scene.at(name), { recursive: true });
  for (const name of ["guest/site/sub/page", "guest/notes"]) await writeFile(scene.at(name), "from the guest");
  await writeFile(scene.at("outside/kept"), "mine");
  await symlink(scene.at("outside"), scene.at("here/site/sub"));
  await symlink(scene.at("outside"), scene.at("here/sub"));
  await symlink(scene.at("outside/kept"), scene.at("here/notes"));
  assert.match((await scene.receive("site", ".")).stderr, /site\/sub is a symbolic link/);
  await assert.rejects(scene.receive("site/sub", "."), { code: "FILE_UNUSABLE" });
  await assert.rejects(scene.receive("notes", "."), /is a link that a guest/);
  await writeFile(scene.at("guest/last"), "last");
  assert.match((await scene.receive(["notes", "last"], ".")).stderr, /^error: notes was not copied: .*\n$/);
  assert.equal(await readFile(scene.at("here/last"), "utf8"), "last");
  assert.deepEqual(
    [await readdir(scene.at("outside")), await readFile(scene.at("outside/kept"), "utf8")],
    [["kept"], "mine"],
  );
});

test("over SSH, empty files and hard links arrive, and a link that leads outside is named", async () => {
  await using scene = await createScene();
  await mkdir(scene.at("guest/site"));
  await writeFile(scene.at("guest/site/one"), "twice");
  await writeFile(scene.at("guest/empty"), "");
  await link(scene.at("guest/site/one"), scene.at("guest/site/two"));
  await symlink("/etc", scene.at("guest/site/settings"));
  assert.equal((await scene.receive("empty", ".")).status, 0);
  const { status, stderr } = await scene.receive("site", ".");
  assert.match(stderr, /^warning: the link site\/settings was left out.*--all-links/);
  const texts = await Promise.all(
    ["site/one", "site/two", "empty"].map((name) => readFile(scene.at(`here/${name}`), "utf8")),
  );
  assert.deepEqual([status, ...texts], [0, "twice", "twice", ""]);
});
