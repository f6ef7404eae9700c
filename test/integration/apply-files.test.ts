/** Mounted files, and secrets inside variables, against the real API. test/e2e/container-files.test.ts has the guest. */
import assert from "node:assert/strict";
import { chmod, symlink, truncate, utimes } from "node:fs/promises";
import { test } from "node:test";
import { readMount } from "#cli/vm/read-mount.ts";
import { publicPartOf } from "#store/secret/public-part.ts";
import { kindPrefix, STORE_PREFIX } from "#store/kv/keys.ts";
import { applied, createApplyScene, groupTable, refused, vmTable } from "#test/support/apply-scene.ts";
import { aCreateVm, aSpec } from "#test/support/store-fixtures.ts";

const FILES = 'files = ["conf:/etc/app:ro"]';
const JOB = vmTable("task", FILES).replace("[[vm]]", "[[job]]");

test("a changed file starts a release, and diff names it without showing its content", async (t) => {
  const scene = await createApplyScene(t);
  const path = await scene.write("conf/app.conf", "password=hunter2");
  await chmod(path, 0o644);
  await symlink(await scene.write("outside", "private"), `${path}.link`);
  const text = groupTable("web", FILES) + vmTable("db", FILES) + JOB;
  await applied(scene, text);
  await scene.write("outside", "still private");
  assert.equal((await scene.diff(text)).exitCode, 0);

  await scene.write("conf/app.conf", "password=hunter22");
  await chmod(path, 0o600);
  await scene.write("conf/new.conf", "");
  const { output } = await scene.diff(text);
  const change = "    files: /etc/app/app.conf: other content, 16 → 17 bytes, mode 644 → 600";
  assert.ok(output.includes(`~ group web\n${change} (with a release)\n    files: /etc/app/new.conf is added`), output);
  assert.ok(output.includes(`~ job task\n${change} (at the next run)`), output);
  assert.ok(output.includes(`~ vm db\n${change} (at the next start)`), output);

  const commands = ["vm get db", "group get web", "group history web", "job get task"];
  const shown = [await scene.succeed("export"), (await scene.diff(text, "-o", "json")).output];
  for (const command of commands) shown.push(await scene.succeed(...command.split(" "), "-o", "json"));
  const { entries } = await scene.api.store.range(STORE_PREFIX);
  shown.push(...entries.map((entry) => Buffer.from(publicPartOf(entry) ?? entry.value).toString()));
  for (const each of shown) assert.doesNotMatch(each, /hunter2|cGFzc3dvcmQ9aHVudGVy/);
  assert.match(await scene.succeed("vm", "get", "db"), /^Files +\/etc\/app \(read-only\)$/m);
  assert.match(shown[0] ?? "", /^files = \["vm\.db\.files\/etc\/app:\/etc\/app:ro"\]$/m);
});

test("updates add, replace and remove single mounts", async (t) => {
  const scene = await createApplyScene(t);
  const [small, large] = [await scene.write("small", "a"), await scene.write("large", "a".repeat(100_000))];
  for (const noun of ["vm", "group"]) {
    await scene.succeed(noun, "create", "web", "--image", "app", "--mount", `${small}:/a`, "--mount", `${large}:/b`);
    await scene.succeed(noun, "update", "web", "--mount", `${small}:/b/:ro`, "--mount", `${large}:/c`);
    await scene.succeed(noun, "update", "web", "--remove-mount", "/a");
    assert.match(await scene.succeed(noun, "get", "web"), /^Files +\/b \(read-only\), \/c$/m);
  }
});

test("a large folder is sent once and not by a diff, which still names what has changed", async (t) => {
  const scene = await createApplyScene(t);
  const page = await scene.write("site/index.html", "hunter2".repeat(300_000));
  for (let index = 0; index < 300; index++) await scene.write(`site/pictures/${"long".repeat(25)}${index}`, "a");
  const line = 'files = "site:/srv:ro"';
  const text = `default_project = "shop"\n[[project]]\nname = "shop"\n${groupTable("web", line)}${vmTable("db", line)}`;
  await scene.succeed("image", "share", "app");
  const archives = async () => (await scene.api.store.range(kindPrefix("image-versions"))).entries;
  assert.equal((await scene.diff(text)).exitCode, 1);
  assert.deepEqual(await archives(), []);
  await applied(scene, text);
  const stored = await archives();
  assert.equal(stored.length, 1);
  await utimes(page, 0, 0);
  assert.match(await applied(scene, text), /3 unchanged/);
  assert.deepEqual(await archives(), stored);
  const shown = await scene.succeed("vm", "get", "db", "--project", "shop", "-o", "json");
  assert.doesNotMatch(shown + (await scene.succeed("image", "list", "-A")), /archive|_files/);

  await scene.write("site/index.html", "new");
  await scene.write("site/pictures/new", "a");
  const { output } = await scene.diff(text);
  assert.deepEqual(
    [...new Set(output.match(/files: [^(]*/g))],
    [
      "files: /srv/index.html: other content, 2100000 → 3 bytes ",
      "files: /srv/pictures: other content, 300 → 301 bytes ",
    ],
  );
  await applied(scene, text);
  assert.equal((await archives()).length, 2);
});

test("mounted files count towards the quota, and another project cannot name them", async (t) => {
  const scene = await createApplyScene(t);
  const large = await scene.write("large", "a".repeat(2 ** 21));
  await scene.succeed("image", "share", "app");
  await scene.succeed("vm", "create", "web", "--image", "app", "--mount", `${large}:/a`);
  await scene.succeed("project", "create", "other", "--max-disk", "1MiB");
  const { errors } = await scene.run(
    "vm",
    "create",
    "web",
    "--project",
    "other",
    "--image",
    "app",
    "--mount",
    `${large}:/a`,
  );
  assert.match(errors, /the mounted files.*QUOTA_EXCEEDED/);
  const spec = aSpec({ image: "app", files: [readMount(`${large}:/a`)] });
  await assert.rejects(scene.api.vms.create(aCreateVm({ project: "other", spec })), /does not have the archive/);
});

test("a mount that cannot work is refused with its line", async (t) => {
  const scene = await createApplyScene(t);
  await scene.write("conf/app.conf", "");
  await truncate(await scene.write("large/file", ""), 2 ** 28 + 1);
  for (const [lines, expected] of [
    [['files = "nowhere:/a"'], /:4:\d+: .*there is no file or folder nowhere/],
    [['files = "conf"'], /:4:\d+: .*is not SOURCE:PATH/],
    [['files = "large:/a"'], /:4:\d+: .*large is too large.*256 ?MiB/],
    [['files = "/dev/zero:/a"'], /:4:\d+: .*neither a file nor a folder/],
    [['files = "conf:/a/../proc"'], /:4:1: .*is not a path in the guest/],
    [['files = "conf:/etc"'], /:4:1: .*the guest itself needs \/etc/],
    [['files = ["conf:/a", "conf/app.conf:/a"]'], /:4:1: .*\/a is used twice/],
    [['files = "conf:/a"', 'disks = [{ name = "data", size = "1GiB", path = "/a" }]'], /:4:1: .*would hide data/],
    [['image = "v1"', 'files = "conf:/a"'], /:4:1: .*not a container image/],
  ] as const)
    assert.match(await refused(scene, vmTable("web", ...lines)), expected);
});

test("a secret inside a variable is needed, kept and followed like any other", async (t) => {
  const scene = await createApplyScene(t);
  const group = groupTable("web", 'environment = { URL = "db://app:${secret:db}@db" }');
  assert.match(await refused(scene, group), /there is no secret db/);
  const file = `${group}[[secret]]\nname = "db"\nvalue = "\${env:DB}"`;
  scene.environment["DB"] = "hunter2";
  await applied(scene, file);
  assert.match((await scene.run("secret", "delete", "db")).errors, /group web/);
  scene.environment["DB"] = "hunter3";
  const output = await applied(scene, file);
  assert.match(output, /secret db has a new value\n +this starts a release of version 2/);
  const exported = await scene.succeed("export");
  assert.match(exported, /URL=db:\/\/app:\$\{secret:db\}@db/);
  assert.doesNotMatch(output + exported, /hunter/);
});

test("a file with the name of data is mounted only if the user says what becomes of its writes", async (t) => {
  const scene = await createApplyScene(t);
  const path = await scene.write("db.json", "{}");
  const file = (access: string): string => vmTable("db", `files = ["db.json:/db.json${access}"]`);
  assert.match((await scene.diff(file(""))).errors, /would be lost at its next start.*use a volume.*:rw/s);
  assert.throws(() => readMount(`${path}:/db.json`), { code: "USAGE" });
  assert.equal((await scene.diff(file(":ro"))).exitCode, 1);
  await applied(scene, file(":rw"));
  assert.match(await scene.succeed("export"), /:\/db\.json:rw"/);
});
