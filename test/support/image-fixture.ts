/** An image store in a temporary directory, with lists in place of the cluster's store. */
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import type { ImageStore, ImageStoreOptions } from "#image/image-store.ts";
import type { ImageManifest } from "#model/image/image.ts";
import { openImageStore } from "./image-files.ts";
import { createMemoryTelemetry, type MemoryTelemetry } from "./memory-telemetry.ts";

export const never = new AbortController().signal;

export interface ImageFixture {
  readonly directory: string;
  readonly images: ImageStore;
  readonly telemetry: MemoryTelemetry;
  /** What "the store" holds. */
  readonly manifests: ImageManifest[];
  readonly store: { listManifests: () => Promise<readonly ImageManifest[]> };
  /** Images whose deletion is on record there. */
  readonly deletions: ImageManifest[];
}

export async function startImageStore(
  context: TestContext,
  options: Partial<ImageStoreOptions> = {},
): Promise<ImageFixture> {
  const directory = await mkdtemp(join(tmpdir(), "blixard-image-"));
  const telemetry = createMemoryTelemetry();
  const manifests: ImageManifest[] = [];
  const deletions: ImageManifest[] = [];
  const store = { listManifests: async () => [...manifests] };
  const images = await openImageStore(join(directory, "images"), {
    listManifests: () => store.listManifests(),
    listDeletions: async () => [...deletions],
    telemetry,
    ...options,
  });
  context.after(async () => {
    await images.stop();
    await rm(directory, { recursive: true });
  });
  return { directory: join(directory, "images"), images, telemetry, manifests, store, deletions };
}

export async function* inPieces(data: Buffer, pieceBytes = 1_000_003): AsyncGenerator<Uint8Array> {
  for (let offset = 0; offset < data.length; offset += pieceBytes) yield data.subarray(offset, offset + pieceBytes);
}

interface Content {
  readonly name?: string;
  readonly kernel?: Buffer;
  readonly initrd?: Buffer;
  readonly disk?: Buffer;
}

/** Imports and, as the API does, puts the manifest into "the store" before letting go. */
export async function importImage(fixture: ImageFixture, content: Content): Promise<ImageManifest> {
  const files = (["kernel", "initrd", "disk"] as const).flatMap((role) => {
    const data = content[role];
    return data === undefined ? [] : [{ role, data }];
  });
  const header = {
    name: content.name ?? "demo",
    files: files.map(({ role, data }) => ({ role, sizeBytes: data.length })),
    operationId: "op-1",
  };
  const data = inPieces(Buffer.concat(files.map((file) => file.data)));
  using imported = await fixture.images.import(header, data, never);
  fixture.manifests.push(imported.manifest);
  return imported.manifest;
}

export async function listFiles(directory: string): Promise<string[]> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true });
  return entries.filter((entry) => entry.isFile()).map((entry) => entry.name);
}
