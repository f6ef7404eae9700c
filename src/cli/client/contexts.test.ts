import assert from "node:assert/strict";
import { mkdir, mkdtempDisposable, readFile, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { openContextFiles } from "./contexts.ts";

test("a setting that is a link stays one", async () => {
  await using home = await mkdtempDisposable(join(tmpdir(), "blixard-contexts-"));
  const kept = join(home.path, "kept");
  await mkdir(join(home.path, "blixard/projects"), { recursive: true });
  await Promise.all([writeFile(kept, "old"), symlink(kept, join(home.path, "blixard/projects/local"))]);
  const files = openContextFiles({ XDG_CONFIG_HOME: home.path });
  await files.useProject("local", undefined);
  assert.equal(files.projectOf("local"), undefined);
  await files.useProject("local", "shop");
  assert.equal(await readFile(kept, "utf8"), "shop\n");
});
