/** ImageService: stores bytes in this node's image store and manifests in the cluster's store. */
import type { HandlerContext, ServiceImpl } from "@connectrpc/connect";
import type { Image, ImageService, ImportImageHeader, ImportImageRequest } from "#gen/api/blixard/v1/image_pb.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { ImageHeaderInput } from "#image/image-header.ts";
import type { ImageStore } from "#image/image-store.ts";
import type { CatalogImage, ImageManifest } from "#model/image/image.ts";
import { parseOrigin } from "#model/applied.ts";
import { parseImageSource } from "#model/image/image-source.ts";
import { parseImageName, parseOperationId } from "#model/names.ts";
import { imageNotFound } from "#model/not-found.ts";
import type { ProjectSelection } from "#model/access/principal.ts";
import { type ProjectObject, qualifiedName, SHARED } from "#model/project.ts";
import type { ImageRepository } from "#store/repositories/image-repository.ts";
import { checkImport } from "#store/cache/check-quota.ts";
import { lookUpImage } from "#store/cache/find.ts";
import { readBack } from "#store/cache/read-back.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import { diskFirmwareCodec, imageFileRoleCodec } from "#wire/enum-codec.ts";
import { imageToMessage } from "#wire/image-message.ts";
import { principalOf } from "../call/call.ts";
import { pageNameOf, parsePageRequest, selectPage } from "./pages.ts";
import { registerImage, selectImages, showImage } from "./register-image.ts";

export interface ImageHandlerOptions {
  readonly images: Pick<ImageStore, "import" | "importTemplate" | "remove" | "readChunk" | "keptManifests">;
  readonly manifests: Pick<ImageRepository, "create" | "share" | "delete">;
  readonly cache: Pick<WatchCache, "snapshot" | "waitForRevision">;
  /** The catalog is read for each call, so that changes apply immediately. */
  readonly listCatalog: () => Promise<readonly CatalogImage[]>;
  readonly clock: Clock;
  readonly newOperationId: () => string;
}

const MAXIMUM_PIECE_BYTES = 2 ** 20;

export function createImageHandler(options: ImageHandlerOptions): ServiceImpl<typeof ImageService> {
  const { images, manifests, cache, clock } = options;
  const deleteImage = createImageDeletion(options);

  function toMessage(manifest: ImageManifest, selection: ProjectSelection, { values }: HandlerContext): Image {
    const { image, usedBy, shared } = showImage(cache.snapshot(), manifest, principalOf(values), selection);
    return imageToMessage(image, usedBy, shared);
  }

  return {
    async importImage(requests, context) {
      const { signal } = context;
      const input = requests[Symbol.asyncIterator]();
      const { project, header } = await readHeader(input);
      const operationId = parseOperationId(header.operationId, "header.operationId") ?? options.newOperationId();
      const announced = headerInputOf(project, header, operationId);
      const sentBytes = header.files.reduce((sum, { sizeBytes }) => sum + Number(sizeBytes), 0);
      const roomBytes = checkImport(
        cache.snapshot(),
        { project, name: parseImageName(header.name, "header.name") },
        sentBytes,
      );
      const origin = {
        source: parseImageSource(header.source, "header.source"),
        appliedFrom: parseOrigin(header.appliedFrom, "header.appliedFrom"),
      };
      const imported = await images.import({ ...announced, roomBytes }, piecesOf(input), signal);
      const written = await registerImage(imported, clock, () => manifests.create({ ...imported.manifest, ...origin }));
      const { image, created, repeated, revision } = written;
      await readBack(cache, clock, revision, signal);
      if (created || repeated) return { image: imageToMessage(image.value, []) };
      return { image: toMessage(image.value, { project, allProjects: false }, context) };
    },
    getImage({ project, ...request }, context) {
      const name = parseImageName(request.name);
      const image = lookUpImage(cache.snapshot(), { project, name });
      if (image !== undefined) return { image: toMessage(image.value, { project, allProjects: false }, context) };
      throw imageNotFound(name, "name");
    },
    listImages(request, context) {
      const all = selectImages(cache.snapshot(), principalOf(context.values), request);
      const page = selectPage(all, parsePageRequest(request), { nameOf: pageNameOf });
      return { images: page.items.map((image) => toMessage(image, request, context)), nextPageToken: page.nextToken };
    },
    async listCatalogImages() {
      return { images: (await options.listCatalog()).map((image) => ({ ...image })) };
    },
    async shareImage({ project, ...request }, { signal }) {
      const name = parseImageName(request.name);
      const operationId = parseOperationId(request.operationId) ?? options.newOperationId();
      const { image, revision } = await manifests.share(
        { project, name, operationId, timeMs: clock.now() },
        { signal },
      );
      await readBack(cache, clock, revision, signal);
      return { image: imageToMessage(image.value, [], true) };
    },
    unshareImage: (request, { signal }) => deleteImage({ ...request, project: SHARED }, signal),
    deleteImage: (request, { signal }) =>
      deleteImage(request, signal).catch((error: unknown) => {
        const isMissing = error instanceof BlixardError && error.code === "IMAGE_NOT_FOUND";
        if (!isMissing || lookUpImage(cache.snapshot(), request)?.value.project !== SHARED) throw error;
        throw new BlixardError("IMAGE_IN_USE", `image ${request.name} is shared with all projects`, {
          hint: `An admin can delete it: \`blixard image unshare ${request.name}\`.`,
        });
      }),
  };
}

export function createImageDeletion(options: Omit<ImageHandlerOptions, "listCatalog">) {
  const { images, manifests, cache, clock } = options;

  /** Disks of a VM that was created from a disk image need that image. */
  function refuseWhileOrphansNeedIt(image: ProjectObject): void {
    const view = cache.snapshot();
    const digest = view.images.get(qualifiedName(image))?.value.digest;
    const user = view.orphans().find(({ orphan }) => {
      const vm = orphan?.description;
      return vm !== undefined && vm.imageDigest === digest && [SHARED, vm.project].includes(image.project);
    });
    if (user === undefined) return;
    throw new BlixardError("IMAGE_IN_USE", `image ${image.name} is used by an orphan, VM ${user.vmId}`, {
      hint: "Its disks need the image. `blixard trash list` shows the orphan, and `blixard trash restore` makes it a VM again.",
    });
  }

  async function deleteImage(request: ProjectObject & { readonly operationId: string }, signal: AbortSignal) {
    const named = { project: request.project, name: parseImageName(request.name) };
    const operationId = parseOperationId(request.operationId) ?? options.newOperationId();
    refuseWhileOrphansNeedIt(named);
    const { revision, image } = await manifests.delete({ ...named, operationId, timeMs: clock.now() }, { signal });
    // Does nothing if the same request has deleted it before, because another image may have the name now.
    if (image !== undefined) await images.remove(image);
    await readBack(cache, clock, revision, signal);
    return {};
  }

  return deleteImage;
}

async function readHeader(
  input: AsyncIterator<ImportImageRequest>,
): Promise<{ readonly project: string; readonly header: ImportImageHeader }> {
  const first = await input.next();
  if (first.done !== true && first.value.message.case === "header")
    return { project: first.value.project, header: first.value.message.value };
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

function headerInputOf(project: string, message: ImportImageHeader, operationId: string): ImageHeaderInput {
  return {
    project,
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
