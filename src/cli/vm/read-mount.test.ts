import assert from "node:assert/strict";
import { chmodSync, chownSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { describeFileChanges } from "#model/vm/file-listing.ts";
import { hasRoot } from "#test/support/capability.ts";
import { packArchive, readMount } from "./read-mount.ts";

test("a mounted file keeps its owner wherever that can make a difference to a program", (context) => {
  if (!hasRoot(context)) return;
  using folder = mkdtempDisposableSync(join(tmpdir(), "blixard-mount-"));
  const path = join(folder.path, "key");
  writeFileSync(path, "key");
  for (const [client, id, mode, access, expected] of [
    ["1000:1000", 999, 0o600, "ro", ["1000:1000", "999:999"]],
    ["0:0", 999, 0o644, "ro", ["0:0", "999:999"]],
    ["1000:1000", 1000, 0o600, "ro", ["1000:1000", "1000:1000"]],
    ["1000:1000", 1000, 0o644, "rw", ["1000:1000", "1000:1000"]],
    ["1000:1000", 1000, 0o644, "ro", [undefined, undefined]],
    ["0:0", 0, 0o600, "rw", [undefined, undefined]],
    ["unknown", 501, 0o600, "ro", ["unknown", undefined]],
    ["unknown", 501, 0o644, "ro", [undefined, undefined]],
  ] as const) {
    chownSync(path, id, id);
    chmodSync(path, mode);
    const { sender, entries } = readMount(`key:/key:${access}`, folder.path, client);
    assert.deepEqual([sender, entries[0]?.owner], expected, `${client} ${id} ${mode.toString(8)} ${access}`);
  }
});

test("an archive with another owner has another key, and a diff names the owner", (context) => {
  if (!hasRoot(context)) return;
  using folder = mkdtempDisposableSync(join(tmpdir(), "blixard-mount-"));
  const path = join(folder.path, "key");
  writeFileSync(path, "key".repeat(5000));
  function readAs(id: number) {
    chownSync(path, id, id);
    const mount = readMount("key:/key:ro", folder.path, "0:0");
    const [firstBlock] = packArchive(path, mount.entries[0] ?? assert.fail(), mount.sender);
    return { mount, firstBlock };
  }
  const [one, other] = [readAs(998), readAs(999)];
  assert.notDeepEqual(one.firstBlock, other.firstBlock);
  assert.deepEqual(describeFileChanges([one.mount], [other.mount]), ["/key: owner 998:998 → 999:999"]);
});
