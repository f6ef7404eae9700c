/** TemplateService: saves guests as images from which others continue. */
import type { ServiceImpl } from "@connectrpc/connect";
import type { Template, TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { findImageVersion } from "#model/image/image-versions.ts";
import { imageOfVm } from "#model/image/image.ts";
import { parseOrigin } from "#model/applied.ts";
import { parseImageName, parseOperationId, parseVmReference } from "#model/names.ts";
import { templateNotFound } from "#model/not-found.ts";
import { qualifiedName } from "#model/project.ts";
import { checkImport } from "#store/cache/check-quota.ts";
import { readBack } from "#store/cache/read-back.ts";
import { principalOf } from "../call/call.ts";
import { findVm, lookUpImage } from "#store/cache/find.ts";
import { templateToMessage } from "#wire/image-message.ts";
import type { ServerPorts } from "../ports.ts";
import { pageNameOf, parsePageRequest, selectPage } from "./pages.ts";
import { registerImage, selectImages, showImage, type ShownImage } from "./register-image.ts";
import { cannotBeTemplate, hasSecrets } from "#model/secret/vm-secrets.ts";
import { refuseTemplateOfPrograms, refuseTemplateOnOtherRoot, requireSavedSize } from "#model/image/template.ts";

const REPEATED_IDS =
  "A program in the guest has already sent telemetry. In all VMs from this template, it will use the same trace and span IDs. Save the guest before the program starts, or restart it in each VM with --renew-command.";

export function createTemplateHandler(ports: ServerPorts): ServiceImpl<typeof TemplateService> {
  const { machinesOf, images, manifests, cache, clock } = ports;

  function toMessage({ image, usedBy, shared }: ShownImage): Template {
    if (image.guest === undefined) throw templateNotFound(image.name, "name", true);
    return templateToMessage(image, image.guest, usedBy, shared);
  }

  /** Call this before the guest is disturbed. */
  function refuseTakenName(project: string, name: string): void {
    if (!cache.snapshot().images.has(qualifiedName({ project, name }))) return;
    throw new BlixardError("IMAGE_NAME_TAKEN", `an image or a template named ${name} already exists`, {
      field: "name",
      hint: "Choose another name, or delete it first.",
    });
  }

  return {
    async createTemplate(request, { signal }) {
      const { project } = request;
      const name = parseImageName(request.name);
      const vm = parseVmReference(request.vm);
      const operationId = parseOperationId(request.operationId) ?? ports.newOperationId();
      const appliedFrom = parseOrigin(request.appliedFrom, "appliedFrom");
      const earlier = await manifests.createdTemplate(operationId, { project, name, vm }, { signal });
      if (earlier !== undefined) return { template: toMessage({ image: earlier, usedBy: [], shared: false }) };
      refuseTakenName(project, name);
      const { intent } = findVm(cache.snapshot(), vm, project);
      const { id, imageDigest, spec } = intent;
      if (hasSecrets(spec)) throw cannotBeTemplate(intent.name);
      refuseTemplateOfPrograms(intent.name, spec);
      refuseTemplateOnOtherRoot(intent);
      const base = findImageVersion(cache.snapshot(), imageOfVm(intent), imageDigest);
      if (base === undefined) {
        throw new BlixardError("IMAGE_NOT_FOUND", `image ${spec.image} is not the one that VM ${vm} was created with`, {
          hint: "Import the same image again, or make the template from a new VM.",
        });
      }
      await using saved = await machinesOf(id).saveGuest(id, signal);
      const savedBytes = saved.files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
      requireSavedSize(intent, savedBytes);
      checkImport(cache.snapshot(), { project, name }, savedBytes);
      const guest = { ...saved.guest, spec, fromImage: request.fromImage };
      const header = { project, name, operationId, base, guest, files: saved.files };
      const imported = await images.importTemplate(header, saved.data, signal);
      const { answer, revision } = await registerImage(imported, ports, () =>
        manifests.createTemplate({ ...imported.manifest, appliedFrom }, { project, name, vm }),
      );
      await readBack(cache, clock, revision, signal);
      const warnings = saved.hasSentTelemetry === true ? [REPEATED_IDS] : [];
      return { template: toMessage({ image: answer, usedBy: [], shared: false }), warnings };
    },
    getTemplate({ project, ...request }, { values }) {
      const name = parseImageName(request.name);
      const image = lookUpImage(cache.snapshot(), { project, name });
      if (image === undefined) throw templateNotFound(name, "name");
      const shown = showImage(cache.snapshot(), image.value, principalOf(values), { project, allProjects: false });
      return { template: toMessage(shown) };
    },
    listTemplates(request, { values }) {
      const view = cache.snapshot();
      const principal = principalOf(values);
      const page = selectPage(selectImages(view, principal, request), parsePageRequest(request), {
        nameOf: pageNameOf,
        matches: ({ guest }) => guest !== undefined,
      });
      return {
        templates: page.items.map((image) => toMessage(showImage(view, image, principal, request))),
        nextPageToken: page.nextToken,
      };
    },
  };
}
