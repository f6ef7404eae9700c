/** What `diff` and `apply` do with the folder that a volume begins with. test/e2e/moving-in.test.ts has a real guest. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { findUnusedVersions } from "#control/image/unused-versions.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { applied, createApplyScene, groupTable, refused } from "#test/support/apply-scene.ts";

const fileWith = (name: string, more = ""): string =>
  `[[volume]]\nname = "${name}"\nsize = "1MiB"\nsource = "old"\n${more}`;

test("only an apply sends the files, which must fit, and the cluster keeps them for the volume", async (t) => {
  const scene = await createApplyScene(t);
  const view = () => scene.api.cache.snapshot();
  const specOf = (name: string) => view().object(volumeKind, "default", name)?.spec ?? assert.fail();
  await applied(scene, fileWith("empty"));
  assert.equal(specOf("empty").archive, "");

  await scene.write("old/rows", Buffer.alloc(2 ** 20, 1));
  assert.match(await refused(scene, fileWith("data")), /shop.toml:4:1: .*do not fit.*size = "2MiB"/s);
  assert.match(await refused(scene, fileWith("data").replace('"old"', '"old/rows"')), /cannot be read as a folder/);
  const growing = fileWith("data", 'max_size = "1GiB"');
  assert.match((await scene.diff(growing)).errors, /Volume data begins with the files of old/);
  assert.equal(view().earlierImages.size, 0);

  await applied(scene, growing);
  assert.equal(specOf("data").sizeBytes, 2n ** 21n);
  assert.deepEqual([view().earlierImages.size, findUnusedVersions(view()).size], [1, 0]);
  assert.equal((await scene.diff(growing)).exitCode, 0);
  assert.doesNotMatch(await scene.succeed("export"), /archive/);
});

test("an undo finds the archives of the volume and the group that an apply has pruned", async (t) => {
  const scene = await createApplyScene(t);
  const view = () => scene.api.cache.snapshot();
  await scene.write("old/rows", "1\n");
  await scene.write("site/index.html", "x".repeat(100_000));
  const first = fileWith("data") + groupTable("web", 'files = "site:/srv"');
  await applied(scene, first);
  await applied(scene, groupTable("other"), "--prune");
  assert.deepEqual([view().earlierImages.size, findUnusedVersions(view()).size], [2, 0]);
  await scene.succeed("undo");
  assert.notEqual(view().object(volumeKind, "default", "data")?.spec.archive ?? "", "");
  assert.equal((await scene.diff(first, "--prune")).exitCode, 0);
});

test("the first apply in a new project sends its folders too", async (t) => {
  const scene = await createApplyScene(t);
  await scene.succeed("image", "share", "app");
  await scene.write("old/rows", "1\n");
  await scene.write("site/index.html", "x".repeat(100_000));
  const project = 'default_project = "shop"\n[[project]]\nname = "shop"\n';
  const text = project + fileWith("data") + groupTable("web", 'files = "site:/srv"');
  await applied(scene, text, "--project", "staging");
  const archives = [...scene.api.cache.snapshot().earlierImages.values()];
  assert.deepEqual(
    archives.map(({ value }) => value.project),
    ["staging", "staging"],
  );
});
