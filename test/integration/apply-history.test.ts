/** `applies`, `undo` and `prune` against the real API. test/simulation/scenarios/apply-releases.test.ts has what needs nodes. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { findUnusedImages } from "#control/image/unused-versions.ts";
import { STORE_PREFIX } from "#store/kv/keys.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { FEATURE_LEVEL } from "#model/cluster/rolling-upgrade.ts";
import { wantedSettings } from "#model/vm/vm-intent.ts";
import { applied, createApplyScene, groupTable, vmTable } from "#test/support/apply-scene.ts";
import { aKernel } from "#test/support/image-files.ts";
import { startProjects } from "#test/support/project-scene.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";

const NETWORK = '[[network]]\nname = "shop"\n';
const idIn = (list: string): string => /^([0-9a-f]{10}) /m.exec(list)?.[1] ?? assert.fail(list);
const digestOfTiny = ({ api }: Awaited<ReturnType<typeof createApplyScene>>): string =>
  api.cache.snapshot().images.get("tiny")?.value.digest ?? assert.fail("the image is missing");

test("the list has author, result and trace, and an undo returns to the earlier file", async (t) => {
  const scene = await createApplyScene(t);
  const secret = (value: string) => `[[secret]]\nname = "key"\nvalue = "${value}"\n`;
  const first = secret("first-value") + groupTable("web") + groupTable("old") + NETWORK;
  await applied(scene, first);
  await applied(
    scene,
    secret("second-value") + groupTable("web", "vcpus = 2", "count = 3") + groupTable("new"),
    "--prune",
  );
  const list = await scene.succeed("applies");
  assert.match(list, /^ID .*\n(\w{10} .* shop\.toml +owner +succeeded +[0-9a-f]{32}.*\n){2}$/);
  assert.match(await scene.succeed("applies", idIn(list)), /Result +succeeded.*~ group web\n +count: not set → 3/s);
  assert.doesNotMatch(await scene.succeed("applies", idIn(list), "-o", "json"), /-value/);
  assert.match(await scene.succeed("undo", "--dry-run"), /would undo apply.*\+ group old\n.*- group new\n/s);
  assert.match(await scene.succeed("group", "list"), /^new /m);
  await scene.succeed("undo");
  assert.equal((await scene.diff(first, "--prune")).output, "0 to create, 0 to update, 0 to delete, 4 unchanged\n");
  assert.match((await scene.run("undo", "0123456789")).errors, /there is no apply "0123456789"/);
});

test("a purged secret leaves no value in the applies that have changed or pruned it", async (t) => {
  const scene = await createApplyScene(t);
  const secret = (name: string, number: number) => `[[secret]]\nname = "${name}"\nvalue = "${name}-value-${number}"\n`;
  const storedValues = async (): Promise<string> => {
    const { entries } = await scene.api.store.range(STORE_PREFIX);
    const values = entries.flatMap(
      ({ value }) =>
        Buffer.from(value)
          .toString("latin1")
          .match(/[a-z]{4}-value-\d/g) ?? [],
    );
    return [...new Set(values)].toSorted().join();
  };
  await applied(scene, secret("hand", 1) + secret("kept", 1) + secret("file", 1));
  await applied(scene, secret("hand", 2) + secret("kept", 2), "--prune");
  assert.equal(await storedValues(), "file-value-1,hand-value-1,hand-value-2,kept-value-1,kept-value-2");
  await scene.succeed("secret", "delete", "hand", "--purge");
  await waitFor("its values to go", async () => (await storedValues()) === "file-value-1,kept-value-1,kept-value-2");
  await scene.succeed("trash", "purge", "file", "--yes");
  await waitFor("the pruned value to go", async () => (await storedValues()) === "kept-value-1,kept-value-2");
  assert.match(await scene.succeed("undo"), /^~ secret kept\n.*0 created, 1 updated/s);
});

test("an undo gives a VM, a job and the name of their image the version that they had", async (t) => {
  const scene = await createApplyScene(t);
  const tables =
    vmTable("web", 'image = "tiny"') + vmTable("task", 'image = "tiny"', "on_demand = true").replace("vm]", "job]");
  const digests = async () =>
    [
      scene.api.cache.snapshot().findVm("web", "default")?.intent.imageDigest ?? "",
      await scene.succeed("job", "get", "task", "-o", "json"),
      digestOfTiny(scene),
    ].map((json) => /sha256:\w+/.exec(json)?.[0] ?? assert.fail(json));
  const seen = [];
  for (const size of [5000, 6000]) {
    await scene.write("kernel", aKernel(size));
    await applied(scene, `[[image]]\nname = "tiny"\nkernel = "kernel"\n${tables}`);
    seen.push(await digests());
  }
  await scene.succeed("undo");
  assert.notDeepEqual(seen[0], seen[1]);
  assert.deepEqual(await digests(), seen[0]);
  await scene.succeed("undo");
  assert.deepEqual(await digests(), seen[1], "a second undo brings the changes back");
});

test("an apply that fails before the cluster has accepted it leaves the name of its image as it was", async (t) => {
  const scene = await createApplyScene(t);
  const image = (name: string) => `[[image]]\nname = "${name}"\nkernel = "${name}"\n`;
  await scene.write("tiny", aKernel(5000));
  await applied(scene, image("tiny"));
  const first = digestOfTiny(scene);
  await scene.write("tiny", aKernel(6000));
  await scene.write("other", aKernel(7000));
  const failures = {
    "another import fails": `${image("other")}digest = "sha256:${"0".repeat(64)}"\n`,
    "the new version does not fit a VM": vmTable("web", 'image = "tiny"', 'disk_size = "1GiB"'),
  };
  for (const [why, tables] of Object.entries(failures)) {
    const { exitCode, output } = await scene.apply(image("tiny") + tables);
    assert.notEqual(exitCode, 0, why);
    assert.equal(output, "", why);
    assert.equal(digestOfTiny(scene), first, why);
  }
  await applied(scene, image("tiny"));
  assert.notEqual(digestOfTiny(scene), first);
  await scene.succeed("undo");
  assert.equal(digestOfTiny(scene), first, "an apply that has changed only an image can be undone too");
});

test("an undo brings back an image that was pruned, which no plan lists meanwhile", async (t) => {
  const scene = await createApplyScene(t);
  const file = (name: string) =>
    `[[image]]\nname = "${name}"\nkernel = "${name}"\n${groupTable(name, `image = "${name}"`)}`;
  await scene.write("one", aKernel(5000));
  await scene.write("two", aKernel(6000));
  await applied(scene, file("one"));
  assert.match(await applied(scene, file("two"), "--prune"), /^- image one$/m);
  assert.equal((await scene.diff(file("two"), "--prune")).exitCode, 0);
  assert.deepEqual(findUnusedImages(scene.api.cache.snapshot()), []);
  await scene.succeed("undo");
  assert.equal((await scene.diff(file("one"))).exitCode, 0);
});

test("the applies of another stack take no undo away", async (t) => {
  const scene = await createApplyScene(t);
  const file = (set: string, vcpus: number) => `set = "${set}"\n${groupTable(set, `vcpus = ${vcpus}`)}`;
  for (const vcpus of [1, 2]) await applied(scene, file("shop", vcpus));
  const id = idIn(await scene.succeed("applies"));
  for (const vcpus of [1, 2, 3, 4, 5]) await applied(scene, file("blog", vcpus));
  const undoable = () => [...scene.api.cache.snapshot().applies.values()].filter(({ value }) => value.earlierCount > 0);
  await waitFor("the leader to forget the oldest", () => undoable().length < 7);
  await scene.succeed("undo", id);
  assert.equal((await scene.diff(file("shop", 1))).exitCode, 0);
});

test("an undo spares what somebody else has written, but not what was only scaled, run or restarted", async (t) => {
  const scene = await createApplyScene(t);
  const job = (name: string, line: string) => vmTable(name, line, "on_demand = true").replace("vm]", "job]");
  const file = (line: string) =>
    ["kept", "back"].map((name) => vmTable(name, line) + groupTable(name, line) + job(name, line)).join("");
  await applied(scene, file("vcpus = 1"));
  await applied(scene, file("vcpus = 2"));
  for (const kind of ["vm", "group", "job"]) await scene.succeed(kind, "update", "kept", "--label", "by=hand");
  // These requests push the updates out of the last operations.
  for (let round = 0; round < 9; round++)
    for (const verb of ["stop", "start"]) for (const name of ["kept", "back"]) await scene.succeed("vm", verb, name);
  await scene.succeed("group", "update", "back", "--count", "3");
  for (const name of ["kept", "back"]) await scene.succeed("job", "run", name);
  const output = await scene.succeed("undo");
  assert.deepEqual(output.match(/^~ \w+ \w+$/gm)?.toSorted(), ["~ group back", "~ job back", "~ vm back"]);
  assert.equal(output.match(/ kept stays as it is, because owner has changed it since/g)?.length, 3);
  assert.equal(scene.api.cache.snapshot().object(groupKind, "default", "back")?.assigned?.count, 3);
});

test("an apply that began beside a server of 0.2.0 can be undone after the upgrade, and spares later changes", async (t) => {
  const scene = await createApplyScene(t);
  const register = async (featureLevel: number) => {
    const registration = aRegistration({ featureLevel });
    await scene.api.nodes.register({ registration, instanceId: "daemon", leaseTtlMs: 600_000 });
    await waitFor(
      "the node",
      () => (scene.api.cache.snapshot().node(registration.id)?.featureLevel ?? -1) === featureLevel,
    );
  };
  await register(1);
  const file = (line: string) =>
    `[[image]]\nname = "tiny"\nkernel = "kernel"\n${vmTable("kept", line)}${groupTable("back", line, 'image = "tiny"')}`;
  await scene.write("kernel", aKernel(5000));
  await applied(scene, file("vcpus = 1"));
  const first = digestOfTiny(scene);
  await scene.write("kernel", aKernel(6000));
  await applied(scene, file("vcpus = 2"));
  assert.notEqual(digestOfTiny(scene), first);
  await register(FEATURE_LEVEL);
  await scene.succeed("vm", "update", "kept", "--vcpus", "3");
  assert.match(await scene.succeed("undo"), /^~ image tiny\n.*^~ group back\n.*VM kept stays as it is/ms);
  assert.equal(digestOfTiny(scene), first);
});

test("after an undo, the apply before it can be undone too", async (t) => {
  const scene = await createApplyScene(t);
  const file = (vcpus: number) => vmTable("db", `vcpus = ${vcpus}`) + groupTable("web", `vcpus = ${vcpus}`);
  for (const vcpus of [1, 2]) await applied(scene, file(vcpus));
  const second = idIn(await scene.succeed("applies"));
  await applied(scene, file(3));
  await scene.succeed("undo");
  await scene.succeed("undo", second);
  assert.equal((await scene.diff(file(1))).exitCode, 0);
});

test("a count from the file goes with its key, and one that was set by hand survives an undo", async (t) => {
  const scene = await createApplyScene(t);
  const countAfter = async (...lines: readonly string[]) => {
    await applied(scene, groupTable("web", ...lines));
    return scene.api.cache.snapshot().object(groupKind, "default", "web")?.assigned?.count;
  };
  assert.deepEqual([await countAfter("count = 0"), await countAfter()], [0, 1]);
  assert.deepEqual([await countAfter("min = 3", "max = 5", "cpu_target = 50"), await countAfter()], [3, 1]);
  await countAfter("count = 2");
  await scene.succeed("undo");
  assert.equal((await scene.diff(groupTable("web"))).exitCode, 0);
  await countAfter("count = 2");
  await scene.succeed("group", "update", "web", "--stopped", "yes");
  assert.equal(await countAfter(), 1);
  await scene.succeed("group", "scale", "web", "4");
  assert.deepEqual([await countAfter("stopped = true"), await countAfter(), await countAfter("count = 2")], [0, 4, 2]);
  await scene.succeed("undo");
  assert.equal(await countAfter(), 4);
});

test("after is exported and compared, and a file without a count changes none", async (t) => {
  const scene = await createApplyScene(t);
  const file = (line: string) => vmTable("db") + vmTable("app", line) + groupTable("web", line);
  await applied(scene, file('after = "db"'));
  await scene.succeed("group", "scale", "web", "2");
  assert.equal((await scene.diff(file('after = "db"'))).exitCode, 0);
  assert.equal((await scene.succeed("export")).match(/^after = \["db"\]$/gm)?.length, 2);
  assert.equal((await applied(scene, file(""))).match(/after: \["db"\] → not set/g)?.length, 2);
});

test("one command prunes a whole project, but not what was made by hand", async (t) => {
  const scene = await createApplyScene(t);
  await scene.write("kernel", aKernel(5000));
  const text = `default_project = "shop"\n[[project]]\nname = "shop"\n[[image]]\nname = "app"\nkernel = "kernel"\n${NETWORK}${groupTable("web", 'network = "shop"')}`;
  const prune = async () => scene.run("prune", "-f", await scene.write("shop.toml", text));
  await applied(scene, text);
  assert.match((await prune()).output, /^- group shop\/web\n- image shop\/app\n- network shop\/shop\n- project shop\n/);
  await applied(scene, text);
  assert.equal(
    (await scene.succeed("applies", "--project", "shop")).trim().split("\n").length,
    2,
    "the new project has a history of its own",
  );
  await scene.succeed("network", "create", "own", "--project", "shop");
  assert.match((await prune()).errors, /Project shop stays, because it has network own/);
});

test("an apply that is larger than a value of the store is carried out, and undone", async (t) => {
  const scene = await createApplyScene(t);
  const file = (word: string) =>
    Array.from({ length: 30 }, (_, n) => vmTable(`vm${n}`, `user_data = "\${file:${word}}"`)).join("");
  for (const word of ["a", "b"]) {
    await scene.write(word, `#!/bin/sh ${word.repeat(60_000)}`);
    await applied(scene, file(word));
  }
  await scene.succeed("undo");
  assert.equal((await scene.diff(file("a"))).exitCode, 0);
});

test("users see and undo only the applies of their projects, with their own rights", async (t) => {
  const { api, owner, logIn, addImage } = await startProjects(t);
  for (const project of ["shop", "blog"]) await owner.run(`project create ${project}`);
  await addImage("shop", "app");
  const file = join(api.directory, "shop.toml");
  for (const line of ['publish = ["8080:80"]', "vcpus = 2"]) {
    await writeFile(file, vmTable("web", line));
    await owner.run(`apply -f ${file} --project shop`);
  }
  const id = idIn(await owner.run("applies --project shop"));
  const [ada, vic, bob] = [
    await logIn("ada", "--role operator --project shop"),
    await logIn("vic", "--role viewer --project shop"),
    await logIn("bob", "--role operator --project blog"),
  ];
  assert.match(await ada.fail("undo"), /VM web cannot go back: user ada may not use ports/);
  assert.match(await vic.fail("undo"), /PERMISSION_DENIED/);
  assert.partialDeepStrictEqual((await vic.client(ApplyService).getApply({ id })).changes, [
    { name: "web", fields: [] },
  ]);
  assert.doesNotMatch(await vic.run(`applies ${id}`), /vcpus/);
  for (const command of [`applies ${id}`, `undo ${id}`]) assert.match(await bob.fail(command), /there is no apply/);
  assert.doesNotMatch(await bob.run("applies --all-projects"), new RegExp(id));
});

test("a name that stood for a shared image has that content again after an undo", async (t) => {
  const scene = await createApplyScene(t);
  const users = vmTable("db", 'image = "tiny"') + groupTable("web", 'image = "tiny"');
  await scene.succeed("image", "import", "tiny", "--kernel", await scene.write("kernel", aKernel(5000)));
  const shared = digestOfTiny(scene);
  for (const verb of ["share", "delete"]) await scene.succeed("image", verb, "tiny");
  await applied(scene, users);
  await scene.write("kernel", aKernel(6000));
  await applied(scene, `[[image]]\nname = "tiny"\nkernel = "kernel"\n${users}`);
  assert.notEqual(digestOfTiny(scene), shared);

  await scene.succeed("undo");
  await scene.succeed("vm", "create", "later", "--image", "tiny");
  const view = scene.api.cache.snapshot();
  const vms = ["db", "later"].map((name) => wantedSettings(view.findVm(name)?.intent ?? assert.fail()));
  const [version] = view.object(groupKind, "default", "web")?.assigned?.versions ?? [];
  assert.deepEqual(
    [...vms, version].map((each) => each?.imageDigest),
    [shared, shared, shared],
  );
});
