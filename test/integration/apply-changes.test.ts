/** What `diff` and `apply` say and do when a file changes. test/simulation/scenarios/apply.test.ts has the cases with guests. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { test } from "node:test";
import { STORE_PREFIX } from "#store/kv/keys.ts";
import { type ApplyScene, createApplyScene, groupTable, vmTable } from "#test/support/apply-scene.ts";
import { aKernel } from "#test/support/image-files.ts";

const NETWORK = '[[network]]\nname = "shop"\nencryption = "off"\n';
const service = (name: string, line = "") =>
  `[[service]]\nname = "${name}"\nnetwork = "shop"\nselect = "app=${name}"\nport = 80\n${line}\n`;
const volume = (name: string) => `[[volume]]\nname = "${name}"\nsize = "1GiB"\n`;
const prune = async (scene: ApplyScene, text: string, name = "shop.toml") =>
  scene.succeed("apply", "-f", await scene.write(name, text), "--prune");

test("a published service can be renamed, and two can swap their addresses", async (t) => {
  const scene = await createApplyScene(t);
  const [port, floating] = ['publish = "8080"', 'address = "192.168.7.1"'];
  await prune(scene, NETWORK + service("web", port) + service("api", floating));
  const renamed = NETWORK + service("front", port) + service("api", floating);
  assert.match(
    (await scene.apply(renamed)).errors,
    /already used by service web.*service web is no longer declared.*--prune/s,
  );
  const changes = /^- service web goes first, because service front needs the port 8080\/tcp\n\+ service front\n/;
  assert.match((await scene.diff(renamed, "--prune")).output, changes);
  assert.match(
    await prune(scene, renamed),
    /^\+ service front\n {4}port 8080.*\n- service web goes first.*\n~ service front\n/,
  );
  const swapped = NETWORK + service("front", floating) + service("api", port);
  assert.match(await prune(scene, swapped), /0 created, 2 updated, 0 deleted, 1 unchanged/);
  assert.equal((await scene.diff(swapped, "--prune")).exitCode, 0);
});

test("quotas for objects and disk space count what is pruned", async (t) => {
  const scene = await createApplyScene(t);
  for (const quota of ["max_objects = 4", 'max_disk = "1536MiB"']) {
    const project = `[[project]]\nname = "default"\n${quota}\n`;
    await prune(scene, project + volume("old"));
    assert.match((await scene.diff(project + volume("new"))).errors, /QUOTA_EXCEEDED/);
    assert.match(await prune(scene, project + volume("new")), /^- volume old goes first.*\n\+ volume new/);
  }
});

test("diff and apply refuse the same, before a project or an image is created", async (t) => {
  const scene = await createApplyScene(t);
  await scene.write("kernel", aKernel(5000));
  await prune(scene, NETWORK + service("web", 'publish = "8080"'), "other.toml");
  const vm = (name: string, line: string) => vmTable(name, 'image = "tiny"', line);
  const start = 'default_project = "new"\n[[image]]\nname = "tiny"\nkernel = "kernel"\n[[project]]\nname = "new"\n';
  const keys = async () => (await scene.api.store.range(STORE_PREFIX)).entries.map(({ key }) => key);
  const before = await keys();
  for (const [rest, problem] of [
    [`max_objects = 1\n${volume("data")}`, /quota of project new for objects/],
    ['max_vms = 0\n[[template]]\nname = "warm"\nimage = "tiny"', /the VM of template warm exceeds/],
    [vm("a", 'publish = ["8080:80"]'), /the port 8080\/tcp is already used\./],
    [
      volume("data") + vm("a", 'volumes = ["data"]') + vm("b", 'volumes = ["data"]'),
      /volume data is already used by VM a/,
    ],
    [vm("a", "ready_port = 80"), /port 80 of the guest is not published/],
    [vm("a", 'environment = ["A=1"]'), /container image/],
    ['[[image]]\nname = "two"\nkernel = "lost"', /lost cannot be read/],
    [vm("a", 'network = ["one", "two"]'), /a VM cannot be in several/],
    [`${NETWORK}[[rule]]\nname = "r"\nnetwork = "shop"\nports = [80, "HTTP"]`, /"HTTP" is not a port/],
  ] as const) {
    for (const run of [scene.diff, scene.apply]) assert.match((await run(start + rest)).errors, problem);
    assert.deepEqual(await keys(), before);
  }
});

test("an apply gives the warnings of the objects that it has changed, as they are at its end", async (t) => {
  const scene = await createApplyScene(t);
  const text =
    NETWORK + service("web") + service("typo") + vmTable("web", 'network = "shop"', 'labels = { app = "web" }');
  assert.match((await scene.diff(text)).errors, /^warning: network shop: Traffic between nodes is not encrypted/);
  const { errors } = await scene.apply(text);
  assert.match(errors, /network shop: Traffic between nodes is not encrypted.*service typo: No VM/s);
  assert.doesNotMatch(errors, /matches app=web/);
  assert.equal((await scene.apply(text)).errors, "");
});

test("a warning names the VMs that stay without --prune, and a count belongs to a group", async (t) => {
  const scene = await createApplyScene(t);
  await prune(scene, vmTable("web") + vmTable("old"));
  for (const run of [scene.diff, scene.apply])
    assert.match((await run(vmTable("web"))).errors, /VM old is no longer declared, but stays. --prune/);
  assert.match((await scene.diff(vmTable("web", "count = 2"))).errors, /shop\.toml:4:1: .*write \[\[group\]\]/);
});

for (const [kind, table] of [
  ["vm", vmTable],
  ["group", groupTable],
] as const) {
  test(`diff and export show the variables that a [[${kind}]] has plainly, and no others`, async (t) => {
    const scene = await createApplyScene(t);
    const file = (...variables: string[]) => table("web", `environment = ${JSON.stringify(variables)}`);
    Object.assign(scene.environment, { X: "hush" });
    await prune(scene, file("URL=pg://db/one", "GONE=soon", "WAS=${env:X}", "BY_HAND=1"));
    await scene.succeed(kind, "update", "web", "--env", "BY_HAND=hush");
    const text = file("BY_HAND=2", "NEW=${env:X}", "URL=pg://db/two", "WAS=$${env:X}");
    const { output, errors } = await scene.diff(text);
    assert.deepEqual(
      Array.from(output.matchAll(/environment: (.*) \(/g), ([, line]) => line),
      [
        'BY_HAND: not shown → "2"',
        'GONE: "soon" → not set',
        "NEW: not set → not shown",
        'URL: "pg://db/one" → "pg://db/two"',
        'WAS: not shown → "${env:X}"',
      ],
    );
    assert.match(errors, /shop\.toml:4:1: .*A password belongs in one/);
    assert.doesNotMatch((await scene.diff(text, "-o", "json")).output + (await scene.succeed("export")), /hush/);
    await prune(scene, text);
    assert.ok(
      (await scene.succeed("export")).includes('["BY_HAND=2", "NEW=${env:X}", "URL=pg://db/two", "WAS=$${env:X}"]'),
    );
    assert.doesNotMatch(await scene.succeed(kind, "get", "web", "-o", "json"), /env:X|hush/);
  });
}

test("diff hides old words that came from a reference or from `vm update`", async (t) => {
  const scene = await createApplyScene(t);
  Object.assign(scene.environment, { X: "hush", Y: "WHOLE=hush" });
  await prune(scene, vmTable("web", 'environment = ["PART=a${env:X}", "${env:Y}", "BY_HAND=1"]'));
  await scene.succeed("vm", "update", "web", "--env", "BY_HAND=hush");
  const { output } = await scene.diff(vmTable("web", 'environment = ["PART=1", "WHOLE=1", "BY_HAND=1"]'), "-o", "json");
  assert.match(output, /BY_HAND/);
  assert.doesNotMatch(output, /hush/);
});

test("--prune keeps what has moved to another file", async (t) => {
  const scene = await createApplyScene(t);
  await prune(scene, vmTable("web") + vmTable("db") + volume("data"));
  await prune(scene, vmTable("db") + vmTable("admin") + volume("data"), "db.toml");
  assert.match(await prune(scene, vmTable("web")), /0 deleted/);
});

test("a folder still prunes after an apply of its export, or of one of its files", async (t) => {
  const scene = await createApplyScene(t);
  const folder = dirname(await scene.write("shop/web.toml", vmTable("old")));
  await scene.succeed("apply", "-f", folder);
  await prune(scene, await scene.succeed("export"), "exported.toml");
  await prune(scene, vmTable("old") + vmTable("new"), "shop/web.toml");
  await scene.write("shop/web.toml", vmTable("new"));
  await scene.succeed("apply", "-f", folder, "--prune");
  assert.deepEqual(scene.vmNames(), ["new"]);
});

test("--prune for one project keeps another one that the same file has created", async (t) => {
  const scene = await createApplyScene(t);
  const text = `default_project = "\${env:STAGE}"\n[[project]]\nname = "\${env:STAGE}"\n${NETWORK}`;
  Object.assign(scene.environment, { STAGE: "production" });
  await prune(scene, text);
  Object.assign(scene.environment, { STAGE: "test" });
  const { output, errors } = await scene.apply(text, "--prune");
  assert.match(output, /0 deleted/);
  assert.match(errors, /Project production stays/);
});
