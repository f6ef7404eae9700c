/** `apply`, `diff` and `export` against the real API. test/e2e/apply.test.ts has what needs a node. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { dirname, join } from "node:path";
import { describe, test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { STORE_PREFIX } from "#store/kv/keys.ts";
import {
  addImages,
  applied,
  refused,
  storedRecords,
  createApplyScene,
  vmTable,
  vmTables,
} from "#test/support/apply-scene.ts";
import { aKernel } from "#test/support/image-files.ts";
import { startProjects } from "#test/support/project-scene.ts";

const DATA = 'disks = [{ name = "data", size = "1GiB", persistent = true }]';

describe("apply", () => {
  test("creates what is declared in any order, and a second run writes nothing", async (t) => {
    const scene = await createApplyScene(t);
    await scene.write("vmlinux", aKernel(5000));
    const text = `default_project = "shop"\n${vmTables("web", 2, 'image = "tiny"')}
      [[image]]\nname = "tiny"\nkernel = "vmlinux"\n[[project]]\nname = "shop"\nmax_memory = "1GiB"`;
    const { exitCode, output } = await scene.diff(text);
    const changes = "+ project shop\n+ image shop/tiny\n+ vm shop/web-1\n+ vm shop/web-2\n";
    assert.deepEqual([exitCode, output], [1, `${changes}4 to create, 0 to update, 0 to delete, 0 unchanged\n`]);
    assert.equal(await applied(scene, text), `${changes}4 created, 0 updated, 0 deleted, 0 unchanged\n`);
    assert.deepEqual(scene.vmNames("shop"), ["web-1", "web-2"]);
    const before = await storedRecords(scene);
    assert.equal(await applied(scene, text), "0 created, 0 updated, 0 deleted, 4 unchanged\n");
    assert.deepEqual(await storedRecords(scene), before);
    assert.equal((await scene.diff(text)).exitCode, 0);
  });

  test("commands without the file's project say that other projects have objects", async (t) => {
    const scene = await createApplyScene(t);
    await scene.succeed("project", "create", "shop");
    await addImages(scene.api, "shop");
    for (const image of ["app", "v1", "v2"]) await scene.succeed("image", "delete", image);
    assert.equal((await scene.run("vm", "list")).errors, "");
    await applied(scene, `default_project = "shop"\n${vmTable("web")}`);
    assert.match((await scene.run("vm", "list")).errors, /^Other projects have some/);
    assert.match((await scene.run("export")).errors, /^This project has no objects/);
  });

  test("compares after defaults, and gives a key that was removed its default again", async (t) => {
    const scene = await createApplyScene(t);
    await scene.succeed("vm", "create", "web", "--image", "app", "--vcpus", "2");
    assert.equal((await scene.diff(vmTable("web", "vcpus = 2", 'memory = "0.25GiB"', 'network = "none"'))).exitCode, 0);
    assert.match(await applied(scene, vmTable("web")), /vcpus: 2 → 1/);
  });

  test("says what each change costs, and never shows a secret", async (t) => {
    const scene = await createApplyScene(t);
    Object.assign(scene.environment, { PASSWORD: "first-secret" });
    const secrets = 'environment = ["MODE=fast", "PASSWORD=${env:PASSWORD}"]';
    await applied(scene, vmTable("web", secrets) + vmTable("db", 'image = "v1"', 'user_data = "#!/bin/sh old-secret"'));
    Object.assign(scene.environment, { PASSWORD: "second-secret" });
    const web = vmTable(
      "web",
      secrets,
      'memory = "2GiB"',
      "publish = [80]",
      'labels = { app = "web" }',
      "stopped = true",
    );
    const text = web + vmTable("db", 'image = "v2"', 'user_data = "#!/bin/sh new-secret"');
    assert.equal(
      (await scene.diff(text)).output,
      `~ vm web
    memory: "256MiB" → "2GiB" (at the next start)
    environment: PASSWORD changed, not shown (at the next start)
    network: "none" → "user" (at the next start)
    publish: not set → ["127.0.0.1:0:80"] (at the next start)
    labels: not set → { app = "web" } (at once)
    stopped: not set → true (at once)
~ vm db (loses the data on: root)
    image: "v1" → "v2" (new root disk at the next start)
    user_data: changed, not shown (new root disk at the next start)
0 to create, 2 to update, 0 to delete, 0 unchanged
The apply needs --replace-root-disk, because it loses data.
`,
    );
    const shown = [
      (await scene.diff(text, "-o", "json")).output,
      await applied(scene, text, "--replace-root-disk", "-o", "json"),
      await scene.succeed("export"),
      (await scene.apply(vmTable("web", 'environment = "PASSWORD=third-secret"'))).errors,
    ];
    assert.doesNotMatch(shown.join(""), /-secret/);
  });

  test("replaces a persistent root disk only with its flag, and never removes or shrinks another disk", async (t) => {
    const scene = await createApplyScene(t);
    await applied(scene, vmTable("db", 'image = "v1"', DATA));
    const next = vmTable("new") + vmTable("db", 'image = "v2"', DATA);
    assert.match(await refused(scene, next), /shop\.toml:6:1: vm db: image: .*new root disk.*--replace-root-disk/);
    const flags = ["--replace-root-disk", "--delete-disks"];
    assert.match(await refused(scene, vmTable("db", 'image = "v1"'), ...flags), /disks cannot be removed/);
    assert.match(
      await refused(scene, vmTable("db", 'image = "v1"', DATA.replace("1GiB", "1MiB")), ...flags),
      /cannot shrink/,
    );
    // Also before the download of an image that is still missing.
    const missing = `${vmTable("db", 'image = "v3"', DATA)}[[image]]\nname = "v3"\nsource = "https://images.example/v3"`;
    assert.match(await refused(scene, missing), /DISK_WOULD_BE_LOST/);
    await applied(scene, next, "--replace-root-disk");
  });

  test("is one trace, and explain names the file", async (t) => {
    const scene = await createApplyScene(t);
    const folder = dirname(await scene.write("shop/web.toml", vmTable("web")));
    await scene.write("shop/db.toml", vmTable("db"));
    await scene.succeed("apply", "-f", folder);
    const traceIds = scene.api.cache
      .snapshot()
      .vms()
      .map(({ intent }) => intent.origin?.traceId)
      .toArray();
    assert.deepEqual(traceIds, [traceIds[0] ?? "a trace", traceIds[0]]);
    assert.match(await scene.succeed("explain", "vm", "db"), /owner \(db\.toml\) +created db/);
  });

  test("takes more declarations than fit one message", async (t) => {
    const scene = await createApplyScene(t);
    const text = Array.from({ length: 1500 }, (_, n) => vmTable(`vm${n}`, `labels = { a = "${n}", b = "" }`)).join("");
    assert.match((await scene.diff(text)).output, /^1500 to create/m);
  });
});

test("the operator of a project can apply its export, but nothing beyond their rights", async (t) => {
  const { api, owner, logIn, addImage } = await startProjects(t);
  for (const project of ["shop", "blog"]) await owner.run(`project create ${project} --max-vms 5`);
  await addImage("shop", "app");
  const ada = await logIn("ada", "--role operator --project shop");
  const file = join(api.directory, "shop.toml");
  const exported = await ada.run("export");
  await writeFile(file, exported + vmTable("web"));
  await ada.run(`apply -f ${file}`);
  const beyond = vmTable("open", "publish = [80]") + vmTable("spy", 'project = "blog"');
  await writeFile(file, exported.replace("max_vms = 5", "max_vms = 50") + vmTable("fine") + beyond);
  const errors = await ada.fail(`apply -f ${file}`);
  assert.match(errors, /3 problems.*may not update a project.*vm open: publish: .*may not use ports.*no project blog/s);
  assert.doesNotMatch(await ada.run("vm list"), /fine/);
  assert.match(await ada.run("explain vm web"), /user ada \(shop\.toml\)/);
});

describe("networks in a file", () => {
  const network = (...lines: readonly string[]) => `${['[[network]]\nname = "shop"', ...lines].join("\n")}\n`;
  const members = `[[service]]\nname = "web"\nnetwork = "shop"\nselect = "app=web"\nport = 80
    [[rule]]\nname = "web-to-db"\nnetwork = "shop"\nfrom = "app=web"\nto = "app=db"\nports = [5432]
    ${vmTables("web", 2, 'network = "shop"')}`;

  test("may follow what uses them, and are pruned after it", async (t) => {
    const scene = await createApplyScene(t);
    const text = members + network() + vmTable("other");
    assert.match(await applied(scene, text), /^\+ network shop\n\+ rule web-to-db\n\+ service web\n\+ vm /);
    assert.equal((await scene.diff(await scene.succeed("export"))).exitCode, 0);
    assert.match((await scene.diff(text.replace("5432", "5433"))).output, /ports: \["5432"\] → \["5433"\] \(at once\)/);
    assert.match(
      await refused(scene, members + network('range = "10.9.0.0/24"')),
      /network shop: range: .*decided when/,
    );
    assert.match(await refused(scene, members, "--prune"), /--prune would delete network shop/);
    const { output } = await scene.diff(vmTable("other"), "--prune");
    assert.match(output, /^- vm web-1\n- vm web-2\n- service web\n- rule web-to-db\n- network shop\n/);
  });

  test("must be in the same project, and have addresses for all their VMs", async (t) => {
    const scene = await createApplyScene(t);
    const elsewhere = `${network('project = "blog"')}[[project]]\nname = "blog"`;
    assert.match(
      await refused(scene, members + elsewhere),
      /shop\.toml:3:1: service web: network: there is no network shop/,
    );
    const crowded = network('range = "10.9.0.0/28"') + vmTables("web", 20, 'network = "shop"');
    assert.match(await refused(scene, crowded), /shop\.toml:\d+:1: vm web-\d+: network: all \d+ addresses/);
  });

  test("exist before the VM of a template boots in them", async (t) => {
    const scene = await createApplyScene(t);
    const template = '[[template]]\nname = "warm"\nimage = "app"\nnetwork = "shop"\n';
    assert.match(await refused(scene, template), /shop\.toml:4:1: template warm: network: there is no network shop/);
    // No node could boot it.
    t.mock.method(scene.api.vms, "create", () => Promise.reject(new BlixardError("VM_FAILED", "no boot")));
    const { output, errors } = await scene.apply(template + members + network());
    assert.deepEqual([output, errors.includes("no boot")], ["+ network shop\n", true]);
  });

  test("must not publish a service at the host port of a VM", async (t) => {
    const scene = await createApplyScene(t);
    const text = vmTable("old", 'publish = ["8080:80"]') + members.replace("port = 80", 'port = 80\npublish = "8080"');
    assert.match(await refused(scene, text + network()), /shop\.toml:4:1: vm old: publish: .*by service web/);
  });
});

describe("images in a file", () => {
  test("are imported from their source, which an export names with its digest", async (t) => {
    const [scene, other] = [await createApplyScene(t), await createApplyScene(t)];
    let kernel = aKernel(5000);
    const digest = `sha256:${createHash("sha256").update(kernel).digest("hex")}`;
    const site = createServer((_request, response) => response.end(kernel)).listen(0, "127.0.0.1");
    await once(site, "listening");
    t.after(() => site.close());
    const url = `http://127.0.0.1:${(site.address() as AddressInfo).port}/vmlinux`;
    await scene.succeed("image", "import", "tiny", "--kernel", `${url}?signature=secret`, "--cmdline", "quiet");
    const text = await scene.succeed("export");
    assert.ok(text.includes(`name = "tiny"\ndigest = "${digest}"\nkernel = "${url}"\ncommand_line = "quiet"\n`), text);

    const published = kernel;
    kernel = aKernel(6000);
    assert.match(await refused(other, text), /shop\.toml:\d+:1: image tiny: digest: the source of tiny has the digest/);
    kernel = published;
    await applied(other, text);
    assert.equal(await other.succeed("export"), text);
  });

  test("are all looked for before the project or the first of them is created", async (t) => {
    const scene = await createApplyScene(t);
    await scene.write("one", aKernel(5000));
    const text = `default_project = "shop"\n[[project]]\nname = "shop"
      [[image]]\nname = "one"\nkernel = "one"\n[[image]]\nname = "two"\n`;
    assert.match(await refused(scene, `${text}kernel = "lost"`), /shop\.toml:7:3: image two: .*lost cannot be read/);
    assert.match(await refused(scene, text), /image two: the image is missing, and has no source/);
  });

  test("whose import fails leave no new project behind, and the next apply takes those that were imported", async (t) => {
    const scene = await createApplyScene(t);
    await scene.write("good", aKernel(5000));
    await scene.write("bad", "no kernel");
    const image = (name: string) => `[[image]]\nname = "${name}"\nkernel = "${name}"\n`;
    const project = 'default_project = "shop"\n[[project]]\nname = "shop"\n';
    const { output, errors } = await scene.apply(project + image("bad"));
    assert.match(errors, /image bad/);
    assert.equal(output, "");
    assert.doesNotMatch(await scene.succeed("project", "list"), /shop/);
    assert.notEqual((await scene.apply(project + image("good") + image("bad"))).exitCode, 0);
    assert.doesNotMatch(await scene.succeed("project", "list"), /shop/);
    assert.match(await refused(scene, `${project}max_disk = "0B"\n${image("good")}`), /image good: .*quota/);
    assert.match(await applied(scene, project + image("good")), /^\+ project shop\n\+ image shop\/good\n/);
    assert.equal((await scene.diff(project + image("good"))).exitCode, 0);
  });

  test("follow their source, and must have a source if they are missing", async (t) => {
    const scene = await createApplyScene(t);
    await scene.write("one", aKernel(5000));
    const image = (...lines: readonly string[]) => ['[[image]]\nname = "tiny"', ...lines].join("\n");
    assert.match(await refused(scene, image()), /shop\.toml:1:3: image tiny: the image is missing, and has no source/);
    await applied(scene, image('kernel = "one"'));
    assert.match(await refused(scene, image(`digest = "sha256:${"0".repeat(64)}"`)), /its digest is sha256:/);
    await scene.succeed("diff", "-f", await scene.write("elsewhere/shop.toml", image('kernel = "one"')));
    await scene.write("one", aKernel(5000));
    assert.match(await applied(scene, image('kernel = "one"')), /~ image tiny\n +its name stands for the new version/);
    assert.match(await applied(scene, image('kernel = "one"', 'command_line = "quiet"')), /~ image tiny/);
    await scene.succeed(
      "diff",
      "-f",
      await scene.write("shop.toml", image('kernel = "one"', 'command_line = "quiet"')),
    );
  });
});

describe("bad input", () => {
  test("gets all its problems with file and line, and nothing is written", async (t) => {
    const scene = await createApplyScene(t);
    const unknown = await refused(scene, `${vmTable("web", 'memroy = "1GiB"')}[[vms]]\n[[vm]]\nvcpus = 0`);
    assert.match(unknown, /shop\.toml:4:1: unknown key in \[\[vm\]\], found "memroy"; did you mean "memory"\?/);
    assert.match(unknown, /shop\.toml:5:3: unknown key outside of .*found "vms"/);
    assert.match(unknown, /shop\.toml:7:9: vcpus: expected an integer/);
    const tables = [
      vmTable("good"),
      vmTables("web", 2),
      vmTable("web-2"),
      vmTable("lost", 'image = "nowhere"'),
      vmTable("foreign", 'image = "other/app"'),
      vmTables("ports", 2, 'publish = ["8080:80"]'),
      vmTable("away", 'project = "missing"'),
    ];
    const errors = await refused(scene, tables.join(""));
    for (const expected of [
      /shop\.toml has 5 problems/,
      /:11:1: vm web-2: name: VM web-2 is declared twice/,
      /:15:1: vm lost: image: there is no image named nowhere/,
      /:18:1: vm foreign: image: "other\/app" is not/,
      /:26:1: vm ports-2: publish: the port 8080\/tcp is already used by VM ports-1/,
      /:30:1: vm away: project: there is no project missing/,
      /Nothing was changed/,
    ]) {
      assert.match(errors, expected);
    }
  });

  test("makes diff end with 2, because 1 means a difference", async (t) => {
    const scene = await createApplyScene(t);
    for (const text of ["not TOML", vmTable("web", 'image = "nowhere"'), vmTable("web", 'user = "${env:MISSING}"')]) {
      const { exitCode, errors } = await scene.diff(text, "-o", "json");
      assert.deepEqual([exitCode, errors.includes('"exitCode":2')], [2, true], errors);
    }
  });

  test("a quota that would be reached halfway refuses everything, unless the same file raises it", async (t) => {
    const scene = await createApplyScene(t);
    await scene.succeed("project", "create", "shop", "--max-vms", "3");
    await addImages(scene.api, "shop");
    await scene.succeed("vm", "create", "old", "--image", "app", "--project", "shop");
    const text = `default_project = "shop"\n${vmTables("web", 3)}`;
    assert.match(
      await refused(scene, text),
      /shop\.toml:8:3: vm web-3: with VM web-3, the apply exceeds the quota.*VM old/,
    );
    await applied(scene, `${text}[[project]]\nname = "shop"\nmax_vms = 4`);
    assert.equal(scene.vmNames("shop").length, 4);
  });

  test("two applies at once leave one version of the file, also through two servers", async (t) => {
    const one = await createApplyScene(t);
    const other = await createApplyScene(t, { store: one.api.store });
    const version = (n: number) => vmTables("web", 40, `labels = { version = "${n}" }`);
    await Promise.all([applied(one, version(1)), applied(other, version(2))]);
    const exitCodes = async () => [(await one.diff(version(1))).exitCode, (await one.diff(version(2))).exitCode];
    await one.api.cache.waitForRevision((await one.api.store.range(STORE_PREFIX)).revision);
    assert.deepEqual(
      (await exitCodes()).toSorted((a, b) => a - b),
      [0, 1],
    );
  });

  test("a store that fails halfway only delays the apply", async (t) => {
    const scene = await createApplyScene(t);
    const { store } = scene.api;
    const transact = store.transact.bind(store);
    let calls = 0;
    t.mock.method(store, "transact", (...args: Parameters<typeof transact>) =>
      args[0].success.some((each) => "key" in each && each.key.includes("/vms/")) && ++calls === 6
        ? Promise.reject(new BlixardError("QUORUM_LOST", "no majority"))
        : transact(...args),
    );
    await applied(scene, vmTables("web", 30));
    assert.equal(scene.vmNames().length, 30);
  });
});

test("an export writes the references of the applied file, and one that cannot be resolved is an error", async (t) => {
  const scene = await createApplyScene(t);
  Object.assign(scene.environment, { DB_PASSWORD: "secret" });
  await scene.write("cloud.yaml", "#cloud-config\n{}\n");
  await applied(
    scene,
    vmTable("web", 'environment = ["PASSWORD=${env:DB_PASSWORD}"]', 'user_data = "${file:cloud.yaml}"'),
  );
  const text = await scene.succeed("export");
  assert.ok(
    text.endsWith('image = "app"\nuser_data = "${file:cloud.yaml}"\nenvironment = ["PASSWORD=${env:DB_PASSWORD}"]\n'),
    text,
  );
  assert.equal((await scene.diff(text)).exitCode, 0);
  await scene.succeed("vm", "create", "by-hand", "--image", "app", "--env", "PATH=/bin");
  assert.match(
    await refused(scene, await scene.succeed("export")),
    /shop\.toml:\d+:\d+: environment: the environment variable SECRET_DEFAULT_vm_BY_HAND_env_PATH is not set/,
  );
});

test("an export of several projects keeps the secrets of VMs with the same name apart", async (t) => {
  const scene = await createApplyScene(t);
  await scene.succeed("project", "create", "shop");
  await addImages(scene.api, "shop");
  for (const project of ["default", "shop"])
    await scene.succeed("vm", "create", "db", "--image", "app", "--env", `KEY=${project}`, "--project", project);
  Object.assign(scene.environment, { SECRET_DEFAULT_vm_DB_env_KEY: "default", SECRET_SHOP_vm_DB_env_KEY: "shop" });
  assert.equal((await scene.diff(await scene.succeed("export", "--all-projects"))).exitCode, 0);
});

test("the name of a variable does not become a reference in an export", async (t) => {
  const scene = await createApplyScene(t);
  await scene.succeed("vm", "create", "db", "--image", "app", "--env", "${env:A}=1");
  Object.assign(scene.environment, { A: "secret", SECRET_DEFAULT_vm_DB_env___env_A_: "1" });
  assert.equal((await scene.diff(await scene.succeed("export"))).exitCode, 0);
});

test("a diff says that another volume at the same path needs its option", async (t) => {
  const scene = await createApplyScene(t);
  const volumes = ["one", "two"].map((name) => `[[volume]]\nname = "${name}"\nsize = "64MiB"\n`).join("");
  const withVolume = (text: string) => volumes + vmTable("db", `volumes = ["${text}"]`);
  await applied(scene, withVolume("one:/data"));
  assert.match(
    (await scene.diff(withVolume("two:/data"))).output,
    /^The apply needs --swap-volumes, or --leave-data one, because vm db/m,
  );
  assert.match(await refused(scene, withVolume("two:/data")), /--leave-data one/);
  assert.match((await scene.diff(withVolume("two:/other"))).output, /VM db no longer has volume one at \/data/);
});
