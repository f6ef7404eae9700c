/** Groups in files, against the real API. test/simulation/scenarios/apply-groups.test.ts has what needs a leader. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { groupKind } from "#kinds/declared/group/group.ts";
import { createApplyScene, groupTable, vmTable } from "#test/support/apply-scene.ts";
import { aKernel } from "#test/support/image-files.ts";

test("a group comes after its image, and diff says which changes start a release", async (t) => {
  const scene = await createApplyScene(t);
  await scene.write("vmlinux", aKernel(5000));
  const file = (...lines: string[]) =>
    `${groupTable("web", 'image = "tiny"', 'network = "shop"', ...lines)}[[image]]\nname = "tiny"\nkernel = "vmlinux"\n[[network]]\nname = "shop"`;
  const first = await scene.apply(file("count = 2"));
  assert.match(first.output, /^\+ network shop\n\+ image tiny\n\+ group web\n/, first.errors);
  for (const same of [file("count = 2"), await scene.succeed("export")])
    assert.equal((await scene.diff(same)).exitCode, 0);
  assert.doesNotMatch((await scene.diff(file("count = 3", "cpu_limit = 0.5"))).output, /release/);
  assert.equal(
    (await scene.diff(file("count = 3", "vcpus = 2"))).output,
    `~ group web
    count: 2 → 3 (at once)
    vcpus: not set → 2 (with a release)
    this starts a release of version 2
0 to create, 1 to update, 0 to delete, 2 unchanged
`,
  );
  assert.match(
    (await scene.diff(groupTable("web", 'image = "tiny"'), "--prune")).errors,
    /--prune would delete image tiny/,
  );
  assert.match((await scene.apply(vmTable("other"), "--prune")).output, /- group web\n- image tiny\n- network shop\n/);
});

test("the problems of a group have the line of their key", async (t) => {
  const scene = await createApplyScene(t);
  const volume = 'volumes = ["data"]';
  for (const [text, expected] of [
    [groupTable("web", 'image = "nowhere"'), /:3:1: group web: image: there is no image/],
    [groupTable("web", 'template = "nowhere"'), /:3:1: group web: template: there is no template/],
    [groupTable("web", 'publish = ["8080:80"]', "count = 2"), /:4:1: group web: publish: .*one VM only/],
    [groupTable("web", 'root = "persistent"'), /:4:1: group web: root: .*Keep data on a volume/],
    [groupTable("web", 'secrets = { KEY = "lost" }'), /:4:1: group web: secrets: there is no secret lost/],
    [groupTable("web", 'secrets = { A = "a", B = "b", C = "a" }'), /there is no secret a, and no secret b\. /],
    ['[[secret]]\nname = "lost"', /secret lost does not exist.*`blixard secret create lost`/],
    [
      `${groupTable("web", volume)}${vmTable("db", volume)}[[volume]]\nname = "data"\nsize = "64MiB"`,
      /group web: .*used by VM db/,
    ],
    [
      `${groupTable("web", "count = 4")}[[project]]\nname = "default"\nmax_vms = 3`,
      /with group web, the apply exceeds the quota/,
    ],
  ] as const)
    assert.match((await scene.diff(text)).errors, expected);
});

test("a group with max keeps its count", async (t) => {
  const scene = await createApplyScene(t);
  const file = (...lines: string[]) => groupTable("web", "count = 5", "max = 9", "cpu_target = 70", ...lines);
  for (const text of [file("min = 2").replace("count = 5", "count = 7"), file("min = 2", "vcpus = 2")])
    assert.equal((await scene.apply(text)).exitCode, 0);
  assert.equal(scene.api.cache.snapshot().object(groupKind, "default", "web")?.assigned?.count, 7);
});

test("a colleague applies a file without its secret, and a new value starts a release", async (t) => {
  const scene = await createApplyScene(t);
  const file = (value = "") => `${groupTable("web", 'secrets = { KEY = "key" }')}[[secret]]\nname = "key"\n${value}`;
  assert.equal((await scene.apply(file("generate = true"))).exitCode, 0);
  for (const same of [file(), file("generate = true"), await scene.succeed("export")])
    assert.equal((await scene.diff(same)).exitCode, 0);
  scene.environment["KEY"] = "hush";
  const { output } = await scene.apply(file('value = "${env:KEY}"'));
  assert.match(output, /value: changed, not shown.*secret key has a new value\n +this starts a release of version 2/s);
  assert.match(
    (await scene.run("secret", "update", "key", "--generate")).errors,
    /used by group web\.\nA group releases/,
  );
});

test("a job changes before the group whose release runs it, and is pruned after it", async (t) => {
  const scene = await createApplyScene(t);
  const job = (line: string) => vmTable("migrate", "on_demand = true", line).replace("[[vm]]", "[[job]]");
  const file = (line: string) => groupTable("web", 'before = "migrate"', line) + job(line);
  assert.match((await scene.apply(file("vcpus = 1"))).output, /^\+ job migrate\n\+ group web\n/);
  assert.match(
    (await scene.apply(file("vcpus = 2"))).output,
    /^~ job migrate\n +vcpus: 1 → 2 \(at the next run\)\n~ group web/,
  );
  assert.equal((await scene.diff(await scene.succeed("export"))).exitCode, 0);
  assert.match((await scene.apply(vmTable("other"), "--prune")).output, /- group web\n- job migrate\n/);
});

test("no VM takes the volume of a group that is between two members, unless its count is 0", async (t) => {
  const scene = await createApplyScene(t);
  await scene.succeed("volume", "create", "data", "--size", "64MiB");
  await scene.succeed("group", "create", "db", "--image", "app", "--volume", "data:/data");
  await scene.succeed("vm", "create", "other", "--image", "app");
  for (const words of ["vm create thief --image app --volume data", "volume attach data other"])
    assert.match((await scene.run(...words.split(" "))).errors, /volume data belongs to group db.*group scale db 0/s);
  await scene.succeed("group", "scale", "db", "0");
  await scene.succeed("volume", "attach", "data", "other");
});
