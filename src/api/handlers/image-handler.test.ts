import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { createContextValues, type HandlerContext } from "@connectrpc/connect";
import { ImageFileRole, ImportImageRequestSchema } from "#gen/api/blixard/v1/image_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createStoreTables } from "#store/cache/store-tables.ts";
import { anImage } from "#test/support/store-fixtures.ts";
import type { ServerPorts } from "../ports.ts";
import { createImageHandler } from "./image-handler.ts";

test("an image keeps its content if its caller leaves at the moment when it is registered", async () => {
  const caller = new AbortController();
  const manifest = anImage();
  let isDiscarded = false;
  const images: Partial<ServerPorts["images"]> = {
    import: () =>
      Promise.resolve({
        manifest,
        discard: () => Promise.resolve(void (isDiscarded = true)),
        [Symbol.dispose]: () => undefined,
      }),
  };
  const manifests: Partial<ServerPorts["manifests"]> = {
    create(image, { signal } = {}) {
      caller.abort();
      // The store has received the write, and applies it.
      if (signal?.aborted === true) return Promise.reject(new BlixardError("CANCELLED", "the caller has left"));
      return Promise.resolve({
        answer: image,
        created: true,
        repeated: false,
        revision: 1n,
      });
    },
  };
  const handler = createImageHandler({
    images,
    manifests,
    cache: { snapshot: () => createStoreTables(() => 0).view, waitForRevision: () => Promise.resolve() },
    listCatalog: () => Promise.resolve([]),
    clock: createSystemClock(),
    newOperationId: () => "op",
  } as unknown as ServerPorts);
  async function* requests() {
    const value = { name: "demo", files: [{ role: ImageFileRole.KERNEL, sizeBytes: 1n }] };
    yield create(ImportImageRequestSchema, { project: "default", message: { case: "header", value } });
  }
  await handler.importImage(requests(), { signal: caller.signal, values: createContextValues() } as HandlerContext);
  assert.equal(isDiscarded, false);
});
