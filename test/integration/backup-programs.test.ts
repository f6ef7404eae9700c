/** A backup has the images of all programs of its VM, and its mounted files. The guests are simulated. */
import assert from "node:assert/strict";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { KEY_TEXT } from "#test/support/archive-scene.ts";
import { newTargetFolder } from "#test/support/backup-root.ts";
import { hasRoot } from "#test/support/capability.ts";
import { importShellImage } from "#test/support/container-vm.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

interface Program {
  readonly image: string;
  readonly imageDigest: string;
}

test("a restore brings back the image of a further program, also if its name has other content now", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start({ environment: { BLIXARD_RUNTIME__DRIVER: "simulated" } });
  const run = (line: string, ...more: readonly string[]) => node.json([...line.split(" "), ...more]);
  const workerOf = async (name: string): Promise<Program | undefined> =>
    (await node.json<{ vm: { spec: { programs: readonly Program[] } } }>(["vm", "get", name])).vm.spec.programs[0];
  for (const name of ["web", "jobs"]) await importShellImage(node, name, { version: name, script: "true" });
  const key = join(node.directory, "key");
  await writeFile(key, KEY_TEXT);
  await run(`backup target create nas ${newTargetFolder()} --key-file ${key}`);
  await run("vm create shop --image web --wait --program", "worker --image jobs");
  const before = await workerOf("shop");
  await run("backup create shop --wait");

  await run("vm delete shop --purge --wait");
  await waitFor("the image is free", async () => (await node.cli(["image", "delete", "jobs"])).exitCode === 0);
  await importShellImage(node, "jobs", { version: "later", script: "true" });
  await run("backup restore shop --wait");
  const after = await workerOf("shop");
  assert.match(after?.image ?? "", /^jobs-/);
  assert.equal(after?.imageDigest, before?.imageDigest ?? assert.fail("the program has no image"));
});

test("a backup brings large mounted files to another cluster", async (context) => {
  if (!hasRoot(context)) return;
  const folder = newTargetFolder();
  async function startCluster(): Promise<TestNode> {
    const node = await TestNode.start({ environment: { BLIXARD_RUNTIME__DRIVER: "simulated" } });
    await writeFile(join(node.directory, "key"), KEY_TEXT);
    await node.json(["backup", "target", "create", "nas", folder, "--key-file", join(node.directory, "key")]);
    return node;
  }
  await using first = await startCluster();
  await importShellImage(first, "web", { version: "1", script: "true" });
  const page = join(first.directory, "page");
  await writeFile(page, "hunter2".repeat(100_000));
  await first.json(["vm", "create", "shop", "--image", "web", "--mount", `${page}:/page`, "--wait"]);
  const { backupId } = await first.json<{ backupId: string }>(["backup", "create", "shop", "--wait"]);

  await using second = await startCluster();
  await waitFor("it has the backup", async () => (await second.cli(["backup", "list"])).stdout.includes("shop"));
  await second.json(["backup", "restore", backupId, "--wait"]);
  const filesOf = async ({ dataDirectory }: TestNode) => {
    const paths = await readdir(join(dataDirectory, "images", "files"));
    return Promise.all(paths.toSorted().map((name) => readFile(join(dataDirectory, "images", "files", name))));
  };
  const restored = await filesOf(second);
  assert.ok(isDeepStrictEqual(restored, await filesOf(first)));
  assert.ok(restored.every((content) => !content.includes("hunter2")));
});
