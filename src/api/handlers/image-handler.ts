/** ImageService: stores bytes in this node's image store and manifests in the cluster's store. */
import type { HandlerContext, ServiceImpl } from "@connectrpc/connect";
import {
  type Image,
  ImportImageHeaderSchema,
  type ImageService,
  type ImportImageRequest,
} from "#gen/api/blixard/v1/image_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { splitFirst } from "#base/streams.ts";
import { parseImportName } from "#image/image-header.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { FILE_ARCHIVES, type ImageManifest } from "#model/image/image.ts";
import { parseOrigin } from "#model/applied.ts";
import { parseImageSource } from "#model/image/image-source.ts";
import { invalid, parseImageName, parseOperationId } from "#model/names.ts";
import { imageNotFound } from "#model/not-found.ts";
import { hasRole, type ProjectSelection } from "#model/access/principal.ts";
import { type ProjectObject, qualifiedName, SHARED } from "#model/project.ts";
import { checkImport } from "#store/cache/check-quota.ts";
import { lookUpImage } from "#store/cache/find.ts";
import { readBack } from "#store/cache/read-back.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { findImageVersion } from "#model/image/image-versions.ts";
import { withTrueValues } from "#wire/hidden-values.ts";
import { imageToMessage } from "#wire/image-message.ts";
import { principalOf } from "../call/call.ts";
import type { ServerPorts } from "../ports.ts";
import { pageNameOf, parsePageRequest, selectPage } from "./pages.ts";
import { allServersHave } from "#model/cluster/rolling-upgrade.ts";
import { registerImage, selectImages, showImage } from "./register-image.ts";
import { listReusableFiles, readFileInputs } from "./stored-image-files.ts";
import { limitData } from "./streamed-requests.ts";

const MAXIMUM_PIECE_BYTES = 2 ** 20;

export function createImageHandler(ports: ServerPorts): ServiceImpl<typeof ImageService> {
  const { images, manifests, cache, clock } = ports;

  function toMessage(manifest: ImageManifest, selection: ProjectSelection, { values }: HandlerContext): Image {
    const { image, usedBy, shared } = showImage(cache.snapshot(), manifest, principalOf(values), selection);
    return imageToMessage(image, usedBy, shared);
  }

  return {
    async importImage(requests, context) {
      const { signal } = context;
      const { first, rest: input } = await splitFirst(requests);
      if (first?.message.case !== "header") {
        throw invalid(
          "header",
          "it is not the first message",
          "Send the header first, then the files in the same order.",
        );
      }
      const { project } = first;
      const header = withTrueValues(ImportImageHeaderSchema, first.message.value, "header");
      const operationId = parseOperationId(header.operationId, "header.operationId") ?? ports.newOperationId();
      const files = readFileInputs(cache.snapshot(), project, header.files);
      const announced = { ...header, project, operationId, files };
      const sentBytes = header.files.reduce(
        (sum, { sizeBytes, isStored }) => sum + (isStored ? 0 : Number(sizeBytes)),
        0,
      );
      const name = parseImportName(announced);
      const isArchive = name === FILE_ARCHIVES;
      const isStaged = header.isStaged && allServersHave(cache.snapshot().nodes(), "recordedApplies");
      const isEarly = (isArchive || isStaged) && mayCreateLater(cache.snapshot(), project, context);
      const roomBytes = isEarly ? undefined : checkImport(cache.snapshot(), { project, name }, sentBytes);
      const origin = {
        source: parseImageSource(header.source, "header.source"),
        appliedFrom: parseOrigin(header.appliedFrom, "header.appliedFrom"),
      };
      const imported = await images.import({ ...announced, roomBytes }, piecesOf(input), signal);
      const written = await registerImage(imported, ports, () =>
        isEarly && isArchive
          ? manifests.createEarly(imported.manifest)
          : manifests.create(
              { ...imported.manifest, ...origin },
              { allowsNewVersion: true, isForApply: origin.appliedFrom !== "", isStaged, isEarly },
            ),
      );
      const { answer, created, repeated, revision } = written;
      await readBack(cache, clock, revision, signal);
      if (created || repeated) return { image: imageToMessage(answer, []) };
      return { image: toMessage(answer, { project, allProjects: false }, context) };
    },
    listReusableFiles: (request, { signal }) => listReusableFiles(ports, request, signal),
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
      return { images: (await ports.listCatalog()).map((image) => ({ ...image })) };
    },
    async shareImage({ project, ...request }, { signal }) {
      const name = parseImageName(request.name);
      const operationId = parseOperationId(request.operationId) ?? ports.newOperationId();
      const { answer, revision } = await manifests.share(
        { project, name, operationId, timeMs: clock.now() },
        { signal, allowsNewVersion: true },
      );
      await readBack(cache, clock, revision, signal);
      return { image: imageToMessage(answer, [], true) };
    },
    unshareImage: (request, { signal }) => deleteImage(ports, { ...request, project: SHARED }, signal),
    deleteImage: (request, { signal }) =>
      deleteImage(ports, request, signal).catch((error: unknown) => {
        const isMissing = error instanceof BlixardError && error.code === "IMAGE_NOT_FOUND";
        if (!isMissing || lookUpImage(cache.snapshot(), request)?.value.project !== SHARED) throw error;
        throw new BlixardError("IMAGE_IN_USE", `image ${request.name} is shared with all projects`, {
          hint: `An admin can delete it: \`blixard image unshare ${request.name}\`.`,
        });
      }),
  };
}

/** An apply sends its images and mounted files before it creates their project, which only an admin can do. */
function mayCreateLater(view: StoreView, project: string, { values }: HandlerContext): boolean {
  return view.object(projectKind, project, project) === undefined && hasRole(principalOf(values), "admin");
}

export async function deleteImage(
  { images, manifests, cache, clock, newOperationId }: ServerPorts,
  request: ProjectObject & { readonly operationId?: string },
  signal: AbortSignal,
) {
  const named = { project: request.project, name: parseImageName(request.name) };
  const operationId = parseOperationId(request.operationId) ?? newOperationId();
  refuseWhileOrphansNeedIt(cache.snapshot(), named);
  const deleted = await manifests.delete({ ...named, operationId, timeMs: clock.now() }, { signal });
  // Does nothing if the same request has deleted it before, because another image may have the name now.
  if (!deleted.repeated) await images.remove(deleted.answer);
  await readBack(cache, clock, deleted.revision, signal);
  return {};
}

/** Disks of a VM that was created from a disk image need that image. */
function refuseWhileOrphansNeedIt(view: StoreView, image: ProjectObject): void {
  const user = view.orphans().find(({ orphan }) => {
    const vm = orphan?.description;
    return (
      vm !== undefined &&
      findImageVersion(view, qualifiedName(image), vm.imageDigest) !== undefined &&
      [SHARED, vm.project].includes(image.project)
    );
  });
  if (user === undefined) return;
  throw new BlixardError("IMAGE_IN_USE", `image ${image.name} is used by an orphan, VM ${user.vmId}`, {
    hint: "Its disks need the image. `blixard trash list` shows the orphan, and `blixard trash restore` makes it a VM again.",
  });
}

async function* piecesOf(input: AsyncIterable<ImportImageRequest>): AsyncGenerator<Uint8Array> {
  for await (const { message } of input) {
    if (message.case !== "data") {
      throw new BlixardError("INVALID_ARGUMENT", "only the first message is a header", { hint: "Send data." });
    }
    yield limitData(message.value, "data", MAXIMUM_PIECE_BYTES);
  }
}
