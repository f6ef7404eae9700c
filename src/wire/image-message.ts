/** Converts an image or a template to the API's message. */
import { type Image as ImageMessage, ImageFileSchema, ImageSchema } from "#gen/api/blixard/v1/image_pb.ts";
import { TemplateSchema } from "#gen/api/blixard/v1/template_pb.ts";
import type { ImageFile, ImageManifest, SavedGuest } from "#model/image/image.ts";
import { SHARED } from "#model/project.ts";
import { hideCredentials } from "#model/secret/credentials.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import { diskFirmwareCodec, diskFormatCodec, imageFileRoleCodec } from "./enum-codec.ts";
import { mapModel } from "./mapping.ts";
import { savedMachineMapping } from "./template-codec.ts";
import { vmSpecToReply } from "./vm-spec-codec.ts";

const fileToMessage = mapModel<ImageFile & { readonly chunkCount: number }>().oneWayTo(ImageFileSchema, {
  role: imageFileRoleCodec,
  diskFormat: diskFormatCodec,
  firmware: diskFirmwareCodec,
});

const shownImageToMessage = mapModel<ReturnType<typeof show>>().oneWayTo(ImageSchema, {
  files: {
    toWire: (file: ImageFile) =>
      fileToMessage({ ...file, chunkCount: Math.ceil(file.sizeBytes / file.chunkSizeBytes) }),
  },
});

const shownTemplateToMessage = mapModel<ReturnType<typeof show> & SavedGuest>().oneWayTo(TemplateSchema, {
  // The reply lacks the variables, so nobody could tell later that a command repeats one of their passwords.
  spec: { toWire: (spec: VmSpec) => vmSpecToReply(hideCredentials(spec)) },
  machine: savedMachineMapping,
  bootDuration: { property: "bootMs" },
});

/** @param usedBy names of VMs */
export function imageToMessage(image: ImageManifest, usedBy: readonly string[], shared = false): ImageMessage {
  return shownImageToMessage(show(image, usedBy, shared));
}

export function templateToMessage(image: ImageManifest, guest: SavedGuest, usedBy: readonly string[], shared = false) {
  return shownTemplateToMessage({ ...guest, ...show(image, usedBy, shared) });
}

function show(image: ImageManifest, usedBy: readonly string[], shared: boolean) {
  const sizeBytes = image.files.reduce((bytes, file) => bytes + file.sizeBytes, 0);
  return {
    ...image,
    project: image.project === SHARED ? "" : image.project,
    sizeBytes,
    usedBy,
    shared,
    volumes: image.volumes ?? [],
  };
}
