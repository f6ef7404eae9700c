/** Imports the image of a backup like an upload, with the same checks and quotas. */
import { createReadStream } from "node:fs";
import { mkdtempDisposable } from "node:fs/promises";
import { join } from "node:path";
import { IMAGE_PART, imageRoles } from "#agent/backups.ts";
import { createImageDeletion, type ImageHandlerOptions } from "#api/handlers/image-handler.ts";
import { registerImage } from "#api/handlers/register-image.ts";
import type { Archive } from "#backup/archive.ts";
import type { RestoredImages } from "#control/backup/backup-environment.ts";
import { parseImageHeader } from "#image/image-header.ts";
import { checkImport } from "#store/cache/check-quota.ts";
import { readBack } from "#store/cache/read-back.ts";

export interface RestoredImagesOptions extends Omit<ImageHandlerOptions, "listCatalog"> {
  readonly archive: Archive;
  /** It is emptied when the daemon starts. */
  readonly temporaryDirectory: string;
}

export function createRestoredImages(options: RestoredImagesOptions): RestoredImages {
  const { archive, images, manifests, cache, clock } = options;
  const deleteImage = createImageDeletion(options);
  return {
    async restore({ project, name, operationId, access, backup, image }, call) {
      const firmware = image.firmware === "uefi" ? ("uefi" as const) : ("bios" as const);
      const files = imageRoles.flatMap((role) => {
        const part = backup.parts.find((each) => each.name === `${IMAGE_PART}${role}`);
        return part === undefined ? [] : [{ role, sizeBytes: part.sizeBytes, firmware }];
      });
      const header = {
        project,
        name,
        operationId,
        files,
        commandLine: image.commandLine,
        guestAgent: image.guestAgent,
      };
      // Both refuse again later, but only after the files have taken their room.
      parseImageHeader(header);
      const diskBytes = files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
      const roomBytes = checkImport(cache.snapshot(), { project, name }, diskBytes);
      await using folder = await mkdtempDisposable(join(options.temporaryDirectory, "restore-"));
      const pathOf = (role: string): string => join(folder.path, role);
      const parts = files.map(({ role }) => ({
        name: `${IMAGE_PART}${role}`,
        to: { kind: "file", path: pathOf(role) } as const,
      }));
      await archive.restore(access, { id: backup.id, parts }, call);
      const data = (async function* (): AsyncGenerator<Uint8Array> {
        for (const { role } of files) yield* createReadStream(pathOf(role), { highWaterMark: 2 ** 20 });
      })();
      const imported = await images.import({ ...header, roomBytes }, data, call.signal);
      const { revision } = await registerImage(imported, clock, () => manifests.create(imported.manifest));
      await readBack(cache, clock, revision, call.signal);
    },
    delete: ({ project, name }, signal) => deleteImage({ project, name, operationId: "" }, signal),
  };
}
