import assert from "node:assert/strict";
import { readFile, readlink, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { Secret } from "#base/secret.ts";
import { createTestFolder } from "#test/support/test-folder.ts";
import { trustFilesIn, writeTrustMaterial } from "./trust-material.ts";

test("a renewed certificate goes to the file that a link names, and the link stays", async () => {
  const files = trustFilesIn(await createTestFolder("trust-"), "user");
  const elsewhere = join(await createTestFolder("keys-"), "user.pem");
  await writeFile(elsewhere, "old");
  await symlink(elsewhere, files.identityFile);
  await writeTrustMaterial(files, { privateKeyPem: new Secret("key "), certificatePem: "new", authoritiesPem: "ca" });
  assert.equal(await readlink(files.identityFile), elsewhere);
  assert.equal(await readFile(elsewhere, "utf8"), "key new");
});
