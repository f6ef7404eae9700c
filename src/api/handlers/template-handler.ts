/** TemplateService: saves guests as images from which others continue. */
import type { ServiceImpl } from "@connectrpc/connect";
import type { Template, TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { ImageManifest } from "#model/image/image.ts";
import { parseImageName, parseOperationId, parseVmReference } from "#model/names.ts";
import { templateNotFound } from "#model/not-found.ts";
import type { ImageRepository } from "#store/repositories/image-repository.ts";
import { readBack } from "#store/cache/read-back.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import { templateToMessage } from "#wire/template-codec.ts";
import type { Machines } from "#agent/machines.ts";
import type { ImageKeeper } from "../ports.ts";
import { findVm } from "#store/cache/find.ts";
import { parsePageRequest, selectPage } from "./pages.ts";
import { imageUsers, registerImage } from "./register-image.ts";

export interface TemplateHandlerOptions {
  readonly machines: Machines;
  readonly images: ImageKeeper;
  readonly manifests: Pick<ImageRepository, "createTemplate" | "createdTemplate">;
  readonly cache: Pick<WatchCache, "snapshot" | "waitForRevision">;
  readonly clock: Clock;
  readonly newOperationId: () => string;
}

export function createTemplateHandler(options: TemplateHandlerOptions): ServiceImpl<typeof TemplateService> {
  const { machines, images, manifests, cache, clock } = options;

  function toMessage(image: ImageManifest, usedBy = imageUsers(cache.snapshot(), image.name)): Template {
    if (image.guest === undefined) throw templateNotFound(image.name, "name", true);
    return templateToMessage(image, image.guest, usedBy);
  }

  /** Before the guest is disturbed. */
  function refuseTakenName(name: string): void {
    if (!cache.snapshot().images.has(name)) return;
    throw new BlixardError("IMAGE_NAME_TAKEN", `an image or a template named ${name} already exists`, {
      field: "name",
      hint: "Choose another name, or delete it first.",
    });
  }

  return {
    async createTemplate(request, { signal }) {
      const name = parseImageName(request.name);
      const vm = parseVmReference(request.vm);
      const operationId = parseOperationId(request.operationId) ?? options.newOperationId();
      const earlier = await manifests.createdTemplate(operationId, { name, vm }, { signal });
      if (earlier !== undefined) return { template: toMessage(earlier, []) };
      refuseTakenName(name);
      const { id, imageDigest, spec } = findVm(cache.snapshot(), vm).intent;
      const base = cache.snapshot().images.get(spec.image)?.value;
      if (base === undefined || base.digest !== imageDigest) {
        throw new BlixardError("IMAGE_NOT_FOUND", `image ${spec.image} is not the one that VM ${vm} was created with`, {
          hint: "Import the same image again, or make the template from a new VM.",
        });
      }
      await using saved = await machines.saveGuest(id, signal);
      const guest = { ...saved.guest, spec, fromImage: request.fromImage };
      const imported = await images.importTemplate(
        { name, operationId, base, guest, files: saved.files },
        saved.data,
        signal,
      );
      const { image, revision } = await registerImage(imported, clock, () =>
        manifests.createTemplate(imported.manifest, { name, vm }),
      );
      await readBack(cache, clock, revision, signal);
      return { template: toMessage(image.value, []) };
    },
    getTemplate(request) {
      const name = parseImageName(request.name);
      const image = cache.snapshot().images.get(name);
      if (image === undefined) throw templateNotFound(name, "name");
      return { template: toMessage(image.value) };
    },
    listTemplates(request) {
      const page = selectPage(cache.snapshot().images.values(), parsePageRequest(request), {
        nameOf: ({ value }) => value.name,
        matches: ({ value }) => value.guest !== undefined,
      });
      return { templates: page.items.map(({ value }) => toMessage(value)), nextPageToken: page.nextToken };
    },
  };
}
