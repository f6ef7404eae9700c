import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { LIBRARY_FOLDER } from "#process/find-tool.ts";
import { createTestFolder } from "#test/support/test-folder.ts";
import { readHaproxyVersion } from "./haproxy-program.ts";

test("an upgrade of OpenSSL alone counts as a new version of HAProxy", async () => {
  const prefix = await createTestFolder("blixard-haproxy-");
  const [path, libraries] = [join(prefix, "sbin"), join(prefix, "lib", LIBRARY_FOLDER)];
  for (const folder of [path, libraries]) mkdirSync(folder, { recursive: true });
  writeFileSync(join(path, "haproxy"), "", { mode: 0o755 });
  writeFileSync(join(libraries, "libssl.so.3"), "old");
  const before = readHaproxyVersion({ path });
  assert.equal(readHaproxyVersion({ path }), before);
  writeFileSync(join(libraries, "libssl.so.3"), "newer");
  assert.notEqual(readHaproxyVersion({ path }), before);
});
