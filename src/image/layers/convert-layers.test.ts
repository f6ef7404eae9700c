import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { type LayerEntry, tarOf } from "#test/support/layer-image.ts";
import { createTestFolder } from "#test/support/test-folder.ts";
import { BLOCK_BYTES } from "./disk-layout.ts";
import { convertLayers } from "./convert-layers.ts";

/** The real limit takes half a minute to reach. */
const LIMIT = 400;

/** Its two layers have this many files and folders together, in no helpful order. */
async function convertImage(count: number) {
  const folder = await createTestFolder("blixard-layers-");
  const filesOf = (length: number, root: string): readonly LayerEntry[] =>
    Array.from({ length }, (_, index) => ({ name: `./${root}/${index % 2}/${index}`, content: "x" }));
  const folders = ["./", "./a/", "./a/0/"].map((name) => ({ name, type: "5" }));
  const layers = [[...folders, ...filesOf(300, "a")], filesOf(count - 306, "b")].map((entries, index) => {
    writeFileSync(join(folder, `${index}`), tarOf(entries));
    return { diffId: hash("sha256", tarOf(entries)), archiveFile: `${index}` };
  });
  const job = {
    ...{ diffIds: layers.map(({ diffId }) => diffId), stored: [], groups: [{ layers, layerFile: "layers" }] },
    ...{ diskFile: "disk", ownFiles: {}, user: "", maximumBytes: 2 ** 30 },
  };
  return { converting: convertLayers(folder, job, LIMIT), storedBytes: () => statSync(join(folder, "layers")).size };
}

test("an image may have as many files as its limit says, and one with more is refused before they are stored", async () => {
  assert.equal((await (await convertImage(LIMIT)).converting).written[0]?.blockCount, LIMIT - 6);
  const { converting, storedBytes } = await convertImage(LIMIT + 1);
  await assert.rejects(converting, { code: "IMAGE_INVALID", message: /more than [\d,]+ files and folders/ });
  assert.ok(storedBytes() < (LIMIT / 4) * BLOCK_BYTES);
});
