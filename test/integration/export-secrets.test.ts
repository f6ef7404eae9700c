/** An admin who applies an export must not send their own variables and files to the VMs of an operator. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { addImages, vmTable } from "#test/support/apply-scene.ts";
import { temporaryFolder } from "#test/support/archive-scene.ts";
import { startProjects } from "#test/support/project-scene.ts";

const referencesIn = (text: string) => text.match(/\$\{[^}]*\}/g)?.toSorted();

test("an export has the references of its reader, and never those that somebody else has chosen", async (context) => {
  const { api, owner, logIn } = await startProjects(context, {});
  await addImages(api, "default");
  const ada = await logIn("ada", "--role operator");
  const folder = await temporaryFolder(context);
  await writeFile(join(folder, "notes"), "#cloud-config\n{}\n");
  await writeFile(
    join(folder, "shop.toml"),
    vmTable("web", 'environment = ["A=${env:TOKEN}"]', 'user_data = "${file:notes}"'),
  );
  await ada.run(`apply -f ${folder}/shop.toml`, { TOKEN: "hers" });
  assert.deepEqual(referencesIn(await ada.run("export")), ["${env:TOKEN}", "${file:notes}"]);
  assert.deepEqual(referencesIn(await owner.run("export")), [
    "${env:SECRET_DEFAULT_vm_WEB_env_A}",
    "${file:default.vm.web.user-data}",
  ]);
});

test("no choice of names gives a usual variable, or the one of another object's secret", async (context) => {
  const { api, owner } = await startProjects(context, {});
  for (const project of ["shop", "shop-vm-db"]) await owner.run(`project create ${project}`);
  for (const project of ["default", "shop", "shop-vm-db"]) await addImages(api, project);
  const environment = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret" };
  await owner.run("backup target create s3 s3://bucket --no-encryption", environment);
  for (const [project, vm, key] of [
    ["default", "aws", "SECRET_ACCESS_KEY"],
    ["default", "backup-target-s3", "ACCESS_KEY_ID"],
    ["default", "shop-db", "VM_A_KEY"],
    ["shop", "db", "VM_A_KEY"],
    ["shop", "db-vm-a", "KEY"],
    ["shop-vm-db", "a", "KEY"],
  ])
    await owner.run(`vm create ${vm} --image app --env ${key}=1 --project ${project}`);
  const references = referencesIn(await owner.run("export --all-projects")) ?? [];
  assert.equal(new Set(references).size, 8);
  for (const reference of references) assert.match(reference, /^\$\{env:SECRET_[A-Z_]+_(?:vm|backup_target)_/);
});

test("an export names the files of an image only together with their digest", async (context) => {
  const { owner, addImage } = await startProjects(context, {});
  const source = { kernel: "", initrd: "", commandLine: "", firmware: "", guestAgent: false, plainHttp: false };
  await addImage("default", "any", { source: { ...source, disk: "/srv/private.raw", digest: "" } });
  await addImage("default", "known", {
    source: { ...source, disk: "/srv/known.raw", digest: `sha256:${"0".repeat(64)}` },
  });
  assert.deepEqual((await owner.run("export")).match(/\/srv\/\w+/g), ["/srv/known"]);
});
