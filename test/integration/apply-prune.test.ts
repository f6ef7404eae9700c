/** `apply --prune` against the real API. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import { describe, test } from "node:test";
import {
  addImages,
  applied,
  type ApplyScene,
  createApplyScene,
  groupTable,
  refused,
  vmTable,
  vmTables,
} from "#test/support/apply-scene.ts";

const DATA = 'disks = [{ name = "data", size = "1GiB", persistent = true }]';

describe("--prune", () => {
  const prune = async (scene: ApplyScene, name: string, text: string, ...more: readonly string[]) =>
    scene.succeed("apply", "-f", await scene.write(name, text), "--prune", ...more);

  async function checkOut(
    { api }: ApplyScene,
    folder: string,
    origin = "https://example.com/team/shop",
  ): Promise<void> {
    const cwd = join(api.directory, folder);
    await mkdir(cwd, { recursive: true });
    execFileSync("git", ["init", "--quiet"], { cwd, stdio: "ignore" });
    execFileSync("git", ["remote", "add", "origin", origin], { cwd });
  }

  test("deletes only what the same file has created", async (t) => {
    const scene = await createApplyScene(t);
    await scene.succeed("vm", "create", "by-hand", "--image", "app");
    await prune(scene, "blog/vms.toml", vmTable("blog"));
    await prune(scene, "shop/vms.toml", vmTables("web", 3) + vmTable("by-hand", "vcpus = 2"));
    await scene.succeed("apply", "-f", await scene.write("shop/vms.toml", vmTables("web", 1)));
    assert.equal(scene.vmNames().length, 5, "nothing is deleted without the flag");
    await prune(scene, "shop/vms.toml", vmTable("renamed"));
    assert.deepEqual(scene.vmNames(), ["blog", "by-hand", "renamed"]);
  });

  test("recognises the file or folder in another checkout, and a set under any name", async (t) => {
    const scene = await createApplyScene(t);
    await checkOut(scene, "ada", "git@example.com:team/shop.git");
    await checkOut(scene, "bob", "https://runner:token@example.com/team/shop");
    await prune(scene, "ada/shop.toml", vmTable("web") + vmTable("old"));
    await prune(scene, "bob/shop.toml", vmTable("web") + vmTable("new"));
    assert.deepEqual(scene.vmNames(), ["new", "web"]);
    await prune(scene, "ada/shop.toml", `set = "shop"\n${vmTable("web")}${vmTable("named")}`);
    await prune(scene, "other.toml", `set = "shop"\n${vmTable("last")}`);
    assert.deepEqual(scene.vmNames(), ["last"], "the set has all that the file had created before");

    await scene.write("ada/one/b.toml", vmTable("b"));
    await scene.succeed("apply", "-f", dirname(await scene.write("ada/one/a.toml", vmTable("a"))));
    await prune(scene, "ada/one/a.toml", vmTable("a"));
    assert.ok(scene.vmNames().includes("b"), "one file of a folder does not prune the others");
    await scene.succeed("apply", "-f", dirname(await scene.write("bob/one/a.toml", vmTable("a"))), "--prune");
    assert.deepEqual(scene.vmNames(), ["a", "last"]);
  });

  test("leaves another service alone after one of its VMs was moved to this file or folder", async (t) => {
    const scene = await createApplyScene(t);
    const tables = (...names: readonly string[]) => names.map((name) => vmTable(name)).join("");
    await prune(scene, "shop/vms.toml", tables("a", "b", "c"));
    await prune(scene, "new/vms.toml", tables("a"));
    await prune(scene, "blog/vms.toml", tables("d"));
    await prune(scene, "blog/vms.toml", tables("b", "c", "d"));
    await scene.succeed("apply", "-f", dirname(await scene.write("mail/all.toml", tables("e", "f"))));
    await scene.succeed("apply", "-f", dirname(await scene.write("wiki/all.toml", tables("e"))), "--prune");
    assert.deepEqual(scene.vmNames(), ["a", "b", "c", "d", "e", "f"]);
  });

  for (const [where, repositories] of Object.entries<Record<string, string>>({
    "outside a repository": {},
    "in the same repository": { ".": "https://example.com/all" },
    "in another repository": { shop: "https://example.com/shop", blog: "https://example.com/blog" },
  })) {
    test(`a file with the same name ${where} takes a VM over, and neither prunes the other's`, async (t) => {
      const scene = await createApplyScene(t);
      for (const [folder, origin] of Object.entries(repositories)) await checkOut(scene, folder, origin);
      await prune(scene, "shop/vms.toml", vmTable("moved") + vmTable("shop"));
      const path = await scene.write("blog/vms.toml", vmTable("moved") + vmTable("blog"));
      assert.match((await scene.run("apply", "-f", path, "--prune")).errors, /--prune leaves VM shop alone/);
      await prune(scene, "shop/vms.toml", vmTable("shop"));
      assert.deepEqual(scene.vmNames(), ["blog", "moved", "shop"]);
    });
  }

  test("two services that were cloned from one repository do not prune each other", async (t) => {
    const scene = await createApplyScene(t);
    for (const name of ["shop", "blog"]) {
      await checkOut(scene, name);
      await prune(scene, `${name}/vms.toml`, vmTable(name));
    }
    assert.deepEqual(scene.vmNames(), ["blog", "shop"]);
  });

  test("recognises another checkout by its groups", async (t) => {
    const scene = await createApplyScene(t);
    for (const folder of ["ada", "bob"]) await checkOut(scene, folder);
    await prune(scene, "ada/shop.toml", groupTable("web") + groupTable("old"));
    assert.match(
      await prune(scene, "bob/shop.toml", groupTable("web")),
      /^- group old\n0 created, 0 updated, 1 deleted/,
    );
  });

  test("stays in its project when one file is applied to several", async (t) => {
    const scene = await createApplyScene(t);
    await scene.succeed("project", "create", "test");
    await addImages(scene.api, "test");
    await prune(scene, "shop.toml", vmTables("web", 2));
    await prune(scene, "shop.toml", vmTables("web", 1), "--project", "test");
    assert.deepEqual([scene.vmNames(), scene.vmNames("test")], [["web-1", "web-2"], ["web-1"]]);
  });

  test("deletes persistent disks only with its own flag, and refuses an empty file", async (t) => {
    const scene = await createApplyScene(t);
    await applied(scene, vmTable("web") + vmTable("db", DATA) + vmTable("mail", 'image = "v1"'));
    assert.match(await refused(scene, "# nothing", "--prune", "--delete-disks"), /nothing is declared/);
    const errors = await refused(scene, vmTable("web", "vcpus = 2"), "--prune", "--replace-root-disk");
    assert.match(
      errors,
      /VM db with its persistent disks: data.*--delete-disks.*VM mail with its persistent disks: root/s,
    );
    const { output } = await scene.diff(vmTable("web"), "--prune");
    assert.match(output, /^- vm db \(loses the data on: data\)$.*^The apply needs --delete-disks/ms);
    await applied(scene, vmTable("web"), "--prune", "--delete-disks");
    assert.deepEqual(scene.vmNames(), ["web"]);
  });

  test("refuses to delete a project that has other objects, or what the file still uses", async (t) => {
    const scene = await createApplyScene(t);
    const project = (name: string) => `[[project]]\nname = "${name}"\n`;
    await applied(scene, project("shop") + project("empty") + vmTable("web"));
    await addImages(scene.api, "shop");
    assert.match(await refused(scene, vmTable("web"), "--prune"), /project shop still has image app/);
    const uses = vmTable("web") + vmTable("inside", 'project = "shop"');
    assert.match(
      await refused(scene, uses, "--prune"),
      /shop\.toml:7:1: vm inside: project: --prune would delete project shop/,
    );
    assert.match(await applied(scene, project("shop") + vmTable("web"), "--prune"), /^- project empty$/m);
  });
});
