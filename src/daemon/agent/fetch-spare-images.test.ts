import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { aKernel } from "#test/support/image-files.ts";
import { importImage, listFiles, never, startImageStore } from "#test/support/image-fixture.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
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
      async prefetch(manifest) {
        if (manifest.name === "broken") throw new Error("no server has it");
        fetched.push(manifest.name);
        disk.freeBytes -= 2 * (sizes[manifest.name] ?? 0);
      },
      dropPrefetched: async () => undefined,
      collectGarbage: async () => undefined,
    },
    clock: createManualClock(),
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

test("a spare image frees its space within an hour of its last need, unless a VM here has used it", async (context) => {
  const server = await startImageStore(context);
  const [needed, used, left, deleted] = [
    await importImage(server, { name: "needed", kernel: aKernel(2001) }),
    await importImage(server, { name: "used", kernel: aKernel(2002) }),
    await importImage(server, { name: "left", kernel: aKernel(2003) }),
    await importImage(server, { name: "deleted", kernel: aKernel(2004) }),
  ];
  const node = await startImageStore(context, { fetchChunk: (sha256) => server.images.readChunk(sha256) });
  let listed = server.manifests;
  let nowMs = 0;
  const startDaemon = () =>
    createSpareImageFetcher({
      controlPlane: {
        listSpareImages: async () => listed,
        resolveImage: async (name) => server.manifests.find((each) => each.name === name) ?? assert.fail(name),
      },
      images: node.images,
      clock: { monotonicMs: () => nowMs },
      readDisk: async () => ({ freeBytes: 2 ** 30, totalBytes: 2 ** 30 }),
    });
  async function expectOnly(...images: typeof listed): Promise<void> {
    const sums = images.map(({ files }) => files[0]?.sha256);
    for (const part of ["files", "chunks"])
      assert.deepEqual(new Set(await listFiles(join(node.directory, part))), new Set(sums));
  }
  const first = startDaemon();
  await first(never);
  await node.images.materialize(used, never);
  await expectOnly(needed, used, left, deleted);

  listed = [needed];
  node.deletions.push(deleted);
  await first(never);
  await expectOnly(needed, used, left);

  const second = startDaemon();
  nowMs += 60 * 60_000;
  await second(never);
  await expectOnly(needed, used);
});
