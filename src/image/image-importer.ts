/**
 * Receives images and templates: checks and stores their files, and keeps these until the manifest is in the store, or
 * will not be.
 */
import { imageImportDuration, imageImportIo } from "#gen/telemetry/metrics.ts";
import { imageImport } from "#gen/telemetry/spans.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError, toBlixardError, withContext } from "#base/errors.ts";
import { createShares } from "#base/shares.ts";
import type { ImageFile, ImageManifest, SavedGuest } from "#model/image/image.ts";
import { inProject } from "#model/project.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { GarbageCollector, Hold } from "./garbage-collector.ts";
import type { ImageAssembler } from "./image-assembler.ts";
import type { ImageHeader } from "./image-header.ts";
import type { ImageReceiver } from "./image-receiver.ts";
import { type KeptManifests, namesOfImage } from "./kept-manifests.ts";
import { digestOfImage } from "./manifest.ts";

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

export interface ImageImporterOptions {
  readonly receiver: ImageReceiver;
  readonly assembler: ImageAssembler;
  readonly collector: GarbageCollector;
  readonly kept: KeptManifests;
  readonly telemetry: Telemetry;
  readonly clock: Clock;
  readonly maximumImports: number;
}

export interface ImageImporter {
  /** @throws BlixardError as `ImageStore.import` */
  import(header: ImageHeader, data: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<ImportedImage>;
  importTemplate(template: TemplateInput, data: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<ImportedImage>;
}

export function createImageImporter(options: ImageImporterOptions): ImageImporter {
  const { collector, kept, telemetry, clock, maximumImports } = options;
  const importedBytes = telemetry.metrics.bind(imageImportIo, {});
  const imports = createShares(maximumImports);

  /** Removes parts of the import that no manifest needs. */
  function release(hold: Disposable): void {
    hold[Symbol.dispose]();
    collector.request();
  }

  /** Limits concurrent imports, because each needs disk and memory. */
  async function measureImport(
    header: Pick<ImageHeader, "project" | "name">,
    work: () => Promise<ImageManifest>,
  ): Promise<ImageManifest> {
    using slot = imports.take(header.project);
    if (slot === undefined) {
      throw new BlixardError(
        "TOO_MANY_REQUESTS",
        `the server has no room for another import${inProject(header.project)}`,
        {
          hint: "Try again when one of the running imports is done.",
        },
      );
    }
    const startMs = clock.monotonicMs();
    let failure: BlixardError | undefined;
    try {
      return await work();
    } catch (error) {
      failure = toBlixardError(error);
      throw withContext(error, `cannot import image "${header.name}"`);
    } finally {
      const attributes = failure === undefined ? {} : { "error.type": failure.code };
      telemetry.metrics.bind(imageImportDuration, attributes).record((clock.monotonicMs() - startMs) / 1000);
    }
  }

  async function importOnce(
    header: Pick<ImageHeader, "project" | "name" | "operationId">,
    work: (hold: Hold) => Promise<ImageManifest>,
  ): Promise<ImportedImage> {
    const hold = collector.hold();
    try {
      const attributes = { "blixard.image.name": header.name, "blixard.operation.id": header.operationId };
      const manifest = await telemetry.tracing.span(imageImport, { attributes }, async (span) => {
        const received = await measureImport(header, () => work(hold));
        span.setAttributes({
          "blixard.image.digest": received.digest,
          "blixard.image.size": sizeOf(received),
          "blixard.image.chunk_count": received.files.reduce((count, file) => count + file.chunkSha256.length, 0),
        });
        return received;
      });
      await hold.add(namesOfImage(manifest));
      await kept.keep(manifest);
      importedBytes.add(sizeOf(manifest));
      return { manifest, discard: () => kept.forget(manifest), [Symbol.dispose]: () => release(hold) };
    } catch (error) {
      release(hold);
      throw error;
    }
  }

  return {
    import: (header, data, signal) => importOnce(header, (hold) => receiveImage(options, header, data, hold, signal)),
    importTemplate: (template, data, signal) =>
      importOnce(template, (hold) => receiveTemplate(options, template, data, hold, signal)),
  };
}

async function receiveImage(
  { receiver, clock }: ImageImporterOptions,
  header: ImageHeader,
  data: AsyncIterable<Uint8Array>,
  hold: Hold,
  signal: AbortSignal,
): Promise<ImageManifest> {
  const { project, name, operationId, commandLine, guestAgent, roomBytes } = header;
  const files = await receiver.receive(header.files, data, { hold, roomBytes, signal });
  return describe(clock, { project, name, operationId, files, commandLine, guestAgent });
}

async function receiveTemplate(
  { receiver, assembler, clock }: ImageImporterOptions,
  { project, name, operationId, base, guest, files }: TemplateInput,
  data: AsyncIterable<Uint8Array>,
  hold: Hold,
  signal: AbortSignal,
): Promise<ImageManifest> {
  const { commandLine, guestAgent } = base;
  const firmware = base.files.find(({ role }) => role === "disk")?.firmware;
  const saved = await receiver.receive(
    files.map((file) => ({
      ...file,
      sums: [],
      firmware: file.role === "disk" ? firmware : undefined,
      isSaved: true,
    })),
    data,
    { hold, signal },
  );
  const inherited = base.files.filter(({ role }) => role === "kernel" || role === "initrd");
  const manifest = describe(clock, {
    project,
    name,
    operationId,
    files: [...inherited, ...saved],
    commandLine,
    guestAgent,
    guest,
  });
  await hold.add(namesOfImage(manifest));
  await assembler.assemble(manifest, signal);
  return manifest;
}

function describe(clock: Clock, content: Omit<ImageManifest, "digest" | "createTimeMs">): ImageManifest {
  return { ...content, digest: digestOfImage(content), createTimeMs: clock.now() };
}

export function sizeOf(manifest: ImageManifest): number {
  return manifest.files.reduce((bytes, file) => bytes + file.sizeBytes, 0);
}
