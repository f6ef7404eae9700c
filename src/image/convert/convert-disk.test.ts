import assert from "node:assert/strict";
import { mkdtemp, open, rm } from "node:fs/promises";
import type { FileHandle } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { it } from "node:test";
import { imageTools } from "#test/support/image-files.ts";
import { createByteReader } from "../formats/byte-reader.ts";
import { convertDisk } from "./convert-disk.ts";

it("closes its files when the conversion cannot begin: Node.js ends a process that forgets one", async (t) => {
  const temporaryDirectory = await mkdtemp(join(tmpdir(), "blixard-convert-"));
  t.after(() => rm(temporaryDirectory, { recursive: true }));
  const { signal } = new AbortController();
  const opened: FileHandle[] = [];
  const options = {
    ...imageTools,
    user: { uid: 1, gid: 1 },
    temporaryDirectory,
    maximumBytes: 1,
    layerFiles: { stored: [], add: () => assert.fail("a disk has no layers") },
    async open(...args: Parameters<typeof open>) {
      const file = await open(...args);
      // A user namespace may lack the user of the converter.
      file.chown = () => Promise.reject(Object.assign(new Error("chown EINVAL"), { code: "EINVAL" }));
      opened.push(file);
      return file;
    },
  };
  const converted = convertDisk("vmdk", createByteReader(new Blob([]).stream(), signal), options, signal);
  await assert.rejects(Array.fromAsync(converted), /chown EINVAL/);
  assert.deepEqual(
    opened.map(({ fd }) => fd),
    [-1],
  );
});
