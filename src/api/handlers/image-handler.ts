/** ImageService: stores bytes in this node's image store and manifests in the cluster's store. */
import type { ServiceImpl } from "@connectrpc/connect";
import type { ImageService, ImportImageHeader, ImportImageRequest } from "#gen/api/blixard/v1/image_pb.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { CatalogImage } from "#model/image/image.ts";
import { parseImageName, parseOperationId } from "#model/names.ts";
import { imageNotFound } from "#model/not-found.ts";
import type { ImageRepository } from "#store/repositories/image-repository.ts";
import { readBack } from "#store/cache/read-back.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import { diskFirmwareCodec, imageFileRoleCodec } from "#wire/enum-codec.ts";
import { imageToMessage } from "#wire/image-message.ts";
import type { ImageHeaderInput, ImageKeeper } from "../ports.ts";
import { parsePageRequest, selectPage } from "./pages.ts";
import { imageUsers, registerImage } from "./register-image.ts";

export interface ImageHandlerOptions {
  readonly images: ImageKeeper;
  readonly manifests: Pick<ImageRepository, "create" | "delete">;
  readonly cache: Pick<WatchCache, "snapshot" | "waitForRevision">;
  /** Read for each call, so that changes apply immediately. */
  readonly listCatalog: () => Promise<readonly CatalogImage[]>;
  readonly clock: Clock;
  readonly newOperationId: () => string;
}

const MAXIMUM_PIECE_BYTES = 2 ** 20;

export function createImageHandler(options: ImageHandlerOptions): ServiceImpl<typeof ImageService> {
  const { images, manifests, cache, clock } = options;

  const usersOf = (name: string): string[] => imageUsers(cache.snapshot(), name);

  /** Disks of a VM that was created from a disk image need that image. */
  function refuseWhileOrphansNeedIt(name: string): void {
    const view = cache.snapshot();
    const digest = view.images.get(name)?.value.digest;
    const user = view.orphans().find(({ orphan }) => orphan?.description?.imageDigest === digest);
    if (user === undefined || digest === undefined) return;
    throw new BlixardError("IMAGE_IN_USE", `image ${name} is used by an orphan, VM ${user.vmId}`, {
      hint: "Its disks need the image. `blixard orphan list` shows the orphan, and `blixard orphan adopt` makes it a VM again.",
    });
  }

  return {
    async importImage(requests, { signal }) {
      const input = requests[Symbol.asyncIterator]();
      const header = await readHeader(input);
      const operationId = parseOperationId(header.operationId, "header.operationId") ?? options.newOperationId();
      const imported = await images.import(headerInputOf(header, operationId), piecesOf(input), signal);
      const written = await registerImage(imported, clock, () => manifests.create(imported.manifest));
      const { image, created, repeated, revision } = written;
      await readBack(cache, clock, revision, signal);
      return { image: imageToMessage(image.value, created || repeated ? [] : usersOf(image.value.name)) };
    },
    getImage(request) {
      const name = parseImageName(request.name);
      const image = cache.snapshot().images.get(name);
      if (image !== undefined) return { image: imageToMessage(image.value, usersOf(name)) };
      throw imageNotFound(name, "name");
    },
    listImages(request) {
      const all = cache.snapshot().images.values();
      const page = selectPage(all, parsePageRequest(request), { nameOf: (image) => image.value.name });
      return {
        images: page.items.map((image) => imageToMessage(image.value, usersOf(image.value.name))),
        nextPageToken: page.nextToken,
      };
    },
    async listCatalogImages() {
      return { images: (await options.listCatalog()).map((image) => ({ ...image })) };
    },
    async deleteImage(request, { signal }) {
      const name = parseImageName(request.name);
      const operationId = parseOperationId(request.operationId) ?? options.newOperationId();
      refuseWhileOrphansNeedIt(name);
      const { revision, image } = await manifests.delete({ name, operationId, timeMs: clock.now() }, { signal });
      // Does nothing if the same request has deleted it before, because another image may have the name now.
      if (image !== undefined) await images.remove(image);
      await readBack(cache, clock, revision, signal);
      return {};
    },
  };
}

async function readHeader(input: AsyncIterator<ImportImageRequest>): Promise<ImportImageHeader> {
  const first = await input.next();
  if (first.done !== true && first.value.message.case === "header") return first.value.message.value;
  throw new BlixardError("INVALID_ARGUMENT", "the first message is not the header", {
    field: "header",
    hint: "Send the header first, then the files in the same order.",
  });
}

async function* piecesOf(input: AsyncIterator<ImportImageRequest>): AsyncGenerator<Uint8Array> {
  for (;;) {
    const next = await input.next();
    if (next.done === true) return;
    const { message } = next.value;
    if (message.case !== "data") {
      throw new BlixardError("INVALID_ARGUMENT", "only the first message is a header", { hint: "Send data." });
    }
    if (message.value.length > MAXIMUM_PIECE_BYTES) {
      throw new BlixardError("REQUEST_TOO_LARGE", `a piece of ${message.value.length} bytes is too large`, {
        field: "data",
        hint: `Send at most ${MAXIMUM_PIECE_BYTES} bytes in one message.`,
      });
    }
    yield message.value;
  }
}

function headerInputOf(message: ImportImageHeader, operationId: string): ImageHeaderInput {
  return {
    name: message.name,
    files: message.files.map((file) => ({
      role: imageFileRoleCodec.fromWire(file.role) ?? String(file.role),
      sizeBytes: file.sizeBytes,
      sha256: file.sha256,
      sha512: file.sha512,
      firmware: diskFirmwareCodec.fromWire(file.firmware),
      containerImage: file.containerImage,
    })),
    commandLine: message.commandLine,
    guestAgent: message.guestAgent,
    operationId,
  };
}
