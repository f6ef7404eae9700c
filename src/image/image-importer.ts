/**
 * Receives images and templates: checks and stores their files, and keeps these until the manifest is in the store, or
 * will not be.
 *
 * An import has no worker of its own, apart from its decoders and converters. A worker would not keep the daemon small,
 * because the bytes would still arrive through the daemon, and their buffers are what fragments the C library's heap.
 * Instead, each such buffer has its own mapping, which the system takes back.
 */
import type { Shares } from "#base/shares.ts";
import { imageImportDuration } from "#gen/telemetry/metrics.ts";
import { imageImport } from "#gen/telemetry/spans.ts";
import { BlixardError, toBlixardError, withContext } from "#base/errors.ts";
import {
  type ImageFile,
  type ImageManifest,
  isContainerImage,
  type SavedGuest,
  titleOfImage,
} from "#model/image/image.ts";
import { listedVolumesOf, withTraits } from "#model/image/container-traits.ts";
import type { OciConfig } from "#model/image/oci-image.ts";
import { inProject } from "#model/project.ts";
import type { GarbageCollector, Hold } from "./garbage-collector.ts";
import type { AssembleImage } from "./image-assembler.ts";
import { type ImageFolder, makeFolders } from "./image-folder.ts";
import { type ImageHeader, type ImageHeaderInput, parseImageHeader } from "./image-header.ts";
import { receiveFiles } from "./image-receiver.ts";
import { forgetManifest, keepManifest, namesOfImage } from "./kept-manifests.ts";
import { digestOfImage } from "./manifest.ts";
import { asContainerCommandLine } from "#model/image/guest-runtime.ts";

export interface TemplateInput {
  readonly project: string;
  readonly name: string;
  readonly operationId: string;
  /** Image of the VM that was saved. The template needs nothing of it later. */
  readonly base: ImageManifest;
  readonly guest: SavedGuest;
  /** The files are in the order of their bytes. */
  readonly files: readonly Pick<ImageFile, "role" | "sizeBytes">[];
}

export interface ImportedImage extends Disposable {
  readonly manifest: ImageManifest;
  /** The manifest was refused and will not be in the store. The result must still be disposed of. */
  discard(): Promise<void>;
}

export interface Importer extends ImageFolder {
  readonly assemble: AssembleImage;
  readonly collector: GarbageCollector;
  /** Limits concurrent imports, because each needs disk and memory. */
  readonly imports: Shares;
  readonly importedBytes: { add(bytes: number): void };
}

type Bytes = AsyncIterable<Uint8Array>;

export async function importImage(importer: Importer, input: ImageHeaderInput, data: Bytes, signal: AbortSignal) {
  const { roomBytes = Infinity, ...header } = parseImageHeader(input);
  await makeFolders(importer);
  const onDroppedAttributes = (count: number): void =>
    importer.telemetry.logger.warn(
      `the import leaves out ${count} privileged extended attributes of the image's files`,
      {
        "blixard.image.name": header.name,
      },
    );
  return runImport(importer, header, async (hold) => {
    let { commandLine, guestAgent } = header;
    const hasKernel = header.files.some(({ role }) => role === "kernel");
    let volumes: readonly string[] | undefined;
    const onContainerConfig = (config: OciConfig): void => {
      commandLine = withTraits(hasKernel ? commandLine : asContainerCommandLine(commandLine), config);
      guestAgent ||= !hasKernel;
      volumes = listedVolumesOf(config);
    };
    const reception = { ...importer, hold, roomBytes, signal, onDroppedAttributes, onContainerConfig };
    const startsAlone = (): boolean => !hasKernel && !isContainerImage({ commandLine });
    const files = await receiveFiles({ ...reception, hasKernel, startsAlone }, header.files, data);
    return describe(importer, { ...header, files, commandLine, guestAgent, ...(volumes && { volumes }) });
  });
}

export function importTemplate(importer: Importer, template: TemplateInput, data: Bytes, signal: AbortSignal) {
  const { project, name, operationId, base, guest } = template;
  const { commandLine, guestAgent } = base;
  const firmware = base.files.find(({ role }) => role === "disk")?.firmware;
  const announced = template.files.map((file) => ({ ...file, sums: [], firmware, isSaved: true }));
  return runImport(importer, template, async (hold) => {
    const saved = await receiveFiles({ ...importer, hold, roomBytes: Infinity, signal }, announced, data);
    const files = [...base.files.filter(({ role }) => role === "kernel" || role === "initrd"), ...saved];
    const manifest = describe(importer, { project, name, operationId, files, commandLine, guestAgent, guest });
    await hold.add(namesOfImage(manifest));
    await importer.assemble(manifest, signal);
    return manifest;
  });
}

type ImportName = Pick<ImageHeader, "project" | "name" | "operationId">;

async function runImport(
  importer: Importer,
  header: ImportName,
  receive: (hold: Hold) => Promise<ImageManifest>,
): Promise<ImportedImage> {
  const { collector, telemetry } = importer;
  using holding = new DisposableStack();
  // This removes the parts of the import that no manifest needs.
  holding.defer(collector.request);
  const hold = holding.use(collector.hold());
  const attributes = { "blixard.image.name": header.name, "blixard.operation.id": header.operationId };
  const manifest = await telemetry.tracing.span(imageImport, { attributes }, async (span) => {
    const received = await measureImport(importer, header, () => receive(hold));
    span.setAttributes({
      "blixard.image.digest": received.digest,
      "blixard.image.size": sizeOf(received),
      "blixard.image.chunk_count": received.files.reduce((count, file) => count + file.chunkSha256.length, 0),
    });
    return received;
  });
  await hold.add(namesOfImage(manifest));
  await keepManifest(importer, manifest);
  importer.importedBytes.add(sizeOf(manifest));
  const held = holding.move();
  return { manifest, discard: () => forgetManifest(importer, manifest), [Symbol.dispose]: () => held.dispose() };
}

async function measureImport(importer: Importer, { project, name }: ImportName, work: () => Promise<ImageManifest>) {
  const { imports, telemetry, clock } = importer;
  using slot = imports.take(project);
  if (slot === undefined) {
    throw new BlixardError("TOO_MANY_REQUESTS", `the server has no room for another import${inProject(project)}`, {
      hint: "Try again when one of the running imports is done.",
    });
  }
  const startMs = clock.monotonicMs();
  const attributes: { "error.type"?: string } = {};
  try {
    return await work();
  } catch (error) {
    attributes["error.type"] = toBlixardError(error).code;
    throw withContext(error, `cannot import ${titleOfImage(name)}`);
  } finally {
    telemetry.metrics.bind(imageImportDuration, attributes).record((clock.monotonicMs() - startMs) / 1000);
  }
}

function describe({ clock }: Importer, content: Omit<ImageManifest, "digest" | "createTimeMs">): ImageManifest {
  return { ...content, digest: digestOfImage(content), createTimeMs: clock.now() };
}

export function sizeOf(manifest: ImageManifest): number {
  return manifest.files.reduce((bytes, file) => bytes + file.sizeBytes, 0);
}
