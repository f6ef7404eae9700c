/** Imports the image of a backup like an upload, with the same checks and quotas. */
import { createReadStream } from "node:fs";
import { mkdtempDisposable } from "node:fs/promises";
import { join } from "node:path";
import { archivePartName, imagePartName, imageRoles } from "#agent/backups.ts";
import { deleteImage } from "#api/handlers/image-handler.ts";
import { registerImage } from "#api/handlers/register-image.ts";
import type { ServerPorts } from "#api/ports.ts";
import type { Archive, ArchiveCall } from "#backup/archive.ts";
import { BlixardError } from "#base/errors.ts";
import type { BackupImport, RestoredImages } from "#control/backup/backup-environment.ts";
import { type ImageFileInput, type ImageHeaderInput, parseImageHeader } from "#image/image-header.ts";
import type { TargetAccess } from "#model/backup/archive.ts";
import { checkImport } from "#store/cache/check-quota.ts";
import { MAXIMUM_LAYER_FILES } from "#model/image/layer-files.ts";
import { readBack } from "#store/cache/read-back.ts";

/** Resolves with the content of these parts of a backup, one after the other. Dispose of it when it has been read. */
export type DownloadParts = (
  archive: Archive,
  request: { readonly access: TargetAccess; readonly id: string; readonly names: readonly string[] },
  call: ArchiveCall,
) => Promise<AsyncDisposable & { readonly data: AsyncIterable<Uint8Array> }>;

/** @param temporaryDirectory it is emptied when the daemon starts */
export function downloadPartsInto(temporaryDirectory: string): DownloadParts {
  return async (archive, { access, id, names }, call) => {
    await using cleanup = new AsyncDisposableStack();
    const folder = cleanup.use(await mkdtempDisposable(join(temporaryDirectory, "restore-")));
    const parts = names.map((name, index) => ({
      name,
      to: { kind: "file", path: join(folder.path, String(index)) } as const,
    }));
    await archive.restore(access, { id, parts }, call);
    async function* read(): AsyncGenerator<Uint8Array> {
      for (const { to } of parts) yield* createReadStream(to.path, { highWaterMark: 2 ** 20 });
    }
    return Object.assign(cleanup.move(), { data: read() });
  };
}

interface Content extends Pick<ImageHeaderInput, "name" | "commandLine" | "guestAgent"> {
  readonly files: readonly (ImageFileInput & { readonly partName: string; readonly sizeBytes: number })[];
}

export function createRestoredImages(
  ports: ServerPorts,
  archive: Archive,
  downloadParts: DownloadParts,
): RestoredImages {
  const { images, manifests, cache, clock } = ports;

  async function importParts(
    { project, operationId, access, backup }: BackupImport,
    content: Content,
    call: ArchiveCall,
  ) {
    const header = { ...content, project, operationId };
    // Both refuse again later, but only after the files have taken their room.
    const { name } = parseImageHeader(header);
    const diskBytes = content.files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    const roomBytes = checkImport(cache.snapshot(), { project, name }, diskBytes);
    const names = content.files.map(({ partName }) => partName);
    await using download = await downloadParts(archive, { access, id: backup.id, names }, call);
    const imported = await images.import({ ...header, roomBytes }, download.data, call.signal);
    const { revision } = await registerImage(imported, ports, () => manifests.create(imported.manifest));
    await readBack(cache, clock, revision, call.signal);
  }

  return {
    restore(request, call) {
      const { name, backup, image, imageNumber } = request;
      const firmware = image.firmware === "uefi" ? ("uefi" as const) : ("bios" as const);
      const files = imageRoles.flatMap((role) => {
        const places = Array.from({ length: role === "layers" ? MAXIMUM_LAYER_FILES : 1 }, (_, index) =>
          imagePartName(role, index, imageNumber),
        );
        const parts = places.flatMap((place) => backup.parts.find((part) => part.name === place) ?? []);
        return parts.map((part) => ({ role, partName: part.name, sizeBytes: part.sizeBytes, firmware }));
      });
      return importParts(request, { name, files, commandLine: image.commandLine, guestAgent: image.guestAgent }, call);
    },
    async restoreArchive(request, call) {
      const { backup, digest } = request;
      const part = backup.parts.find(({ name }) => name === archivePartName(digest));
      if (part === undefined)
        throw new BlixardError("BACKUP_DAMAGED", `backup ${backup.id} lacks mounted files`, {
          hint: "Restore an earlier backup.",
        });
      await importParts(request, { files: [{ role: "files", partName: part.name, sizeBytes: part.sizeBytes }] }, call);
    },
    delete: ({ project, name }, signal) => deleteImage(ports, { project, name }, signal),
  };
}
