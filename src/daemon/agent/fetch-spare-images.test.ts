import assert from "node:assert/strict";
import { test } from "node:test";
import { toMaterialized } from "#image/image-store.ts";
import { anImage } from "#test/support/store-fixtures.ts";
import { createSpareImageFetcher } from "./fetch-spare-images.ts";

/** @param sizes of the wanted images, each of which takes twice that */
function prepare(disk: { freeBytes: number; totalBytes: number }, sizes: Record<string, number>) {
  const fetched: string[] = [];
  const fetchMissing = createSpareImageFetcher({
    controlPlane: {
      listSpareImages: async () => Object.keys(sizes).map((name) => ({ name, digest: name })),
      resolveImage: async (name) => {
        const sizeBytes = sizes[name] ?? 0;
        return anImage({
          name,
          files: anImage()
            .files.slice(0, 1)
            .map((file) => ({ ...file, sizeBytes })),
        });
      },
    },
    images: {
      async materialize(manifest) {
        if (manifest.name === "broken") throw new Error("no server has it");
        fetched.push(manifest.name);
        disk.freeBytes -= 2 * (sizes[manifest.name] ?? 0);
        return toMaterialized(manifest, () => "");
      },
      collectGarbage: async () => undefined,
    },
    readDisk: async () => disk,
  });
  return { fetched, pass: () => fetchMissing(new AbortController().signal) };
}

test("spare images take at most a quarter of the free room, however often the node looks", async () => {
  const disk = { freeBytes: 800, totalBytes: 1000 };
  const { fetched, pass } = prepare(disk, { first: 60, large: 50, small: 40 });
  await pass();
  await pass();
  assert.deepEqual(fetched, ["first", "small"]);
  disk.freeBytes = 1000;
  await pass();
  assert.deepEqual(fetched, ["first", "small", "large"]);
});

test("a disk that is nearly full gets none", async () => {
  const { fetched, pass } = prepare({ freeBytes: 110, totalBytes: 1000 }, { small: 10 });
  await pass();
  assert.deepEqual(fetched, []);
});

test("an image that cannot be fetched does not hold up the others", async () => {
  const { fetched, pass } = prepare({ freeBytes: 800, totalBytes: 1000 }, { broken: 1, good: 1 });
  await assert.rejects(pass(), /no server has it/);
  assert.deepEqual(fetched, ["good"]);
});
