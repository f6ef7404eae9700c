import assert from "node:assert/strict";
import { test } from "node:test";
import { costOfEntries, describeFileChanges, MAXIMUM_LISTING_BYTES, type MountedEntry } from "./file-listing.ts";
import { type FileMount, parseVmFiles } from "./vm-files.ts";

function entryOf(name: string, kind: MountedEntry["kind"], checksum = "00000000"): MountedEntry {
  return { name, kind, mode: 0o755, content: "", checksum, sizeBytes: 1 };
}

/** It has one file, and a folder with so many. */
function mountOf(path: string, count: number, checksum?: string): FileMount {
  const pages = Array.from({ length: count }, (_, index) => entryOf(`pages/${index}`, "file"));
  const entries = [entryOf("", "folder", checksum), entryOf("index", "file"), entryOf("pages", "folder", checksum)];
  const archive = { digest: `sha256:${"0".repeat(64)}`, sizeBytes: 512 };
  return { path, readOnly: false, entries: [...entries, ...pages], archive };
}

test("the listings of a VM share their room, and stay the same when they are parsed again", () => {
  const mounts = parseVmFiles([mountOf("/a", 700), mountOf("/b", 400), mountOf("/c", 10)], "files");
  assert.deepEqual(
    mounts.map(({ entries }) => entries.length),
    [3, 403, 13],
  );
  assert.ok(costOfEntries(mounts.flatMap(({ entries }) => entries)) <= MAXIMUM_LISTING_BYTES);
  assert.deepEqual(parseVmFiles(mounts, "files"), mounts);
});

test("a folder that has outgrown the listing is one change, and its files are not called removed", () => {
  const [small, large] = [[mountOf("/a", 2)], parseVmFiles([mountOf("/a", 2000, "11111111")], "files")];
  assert.deepEqual(describeFileChanges(small, large), ["/a/pages: other content, 1 → 1 bytes"]);
  assert.deepEqual(describeFileChanges(large, small), ["/a/pages: other content, 1 → 1 bytes"]);
  assert.deepEqual(describeFileChanges(small, [mountOf("/a", 3, "11111111")]), ["/a/pages/2 is added"]);
  assert.deepEqual(describeFileChanges(large, [...large, mountOf("/a/pages/more", 0)]).at(0), "/a/pages/more is added");
});
