/** Maps the manifest of an image to its record. */
import {
  ImageFileRecordSchema,
  ImageRecordSchema,
  LayerContentRecordSchema,
  SavedGuestRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import type { ImageFile, ImageManifest, ImageReference, SavedGuest } from "#model/image/image.ts";
import type { LayerContent } from "#model/image/layer-files.ts";
import { DeletedImageSchema } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { diskFirmwareCodec, diskFormatCodec, imageFileRoleCodec } from "./enum-codec.ts";
import { type Codec, orFail, omitEmpty, orUndefined, required } from "./field-rules.ts";
import { mapModel } from "./mapping.ts";
import { savedMachineMapping } from "./template-codec.ts";
import { vmSpecCodec } from "./vm-spec-codec.ts";

export const hexCodec: Codec<string, Uint8Array> = {
  toWire: (hex) => Uint8Array.fromHex(hex),
  fromWire: (bytes) => bytes.toHex(),
};

const fileMapping = mapModel<ImageFile>().to(ImageFileRecordSchema, {
  role: orFail(imageFileRoleCodec, "role of an image file"),
  sha256: hexCodec,
  chunkSha256: hexCodec,
  diskFormat: orUndefined(diskFormatCodec),
  firmware: orUndefined(diskFirmwareCodec),
  virtualSizeBytes: orUndefined(),
  layers: mapModel<LayerContent>().to(LayerContentRecordSchema, { diffIds: hexCodec }),
});

export const imageMapping = mapModel<ImageManifest>().to(ImageRecordSchema, {
  files: fileMapping,
  volumes: omitEmpty(),
  guest: mapModel<SavedGuest>().to(SavedGuestRecordSchema, {
    spec: required(vmSpecCodec),
    machine: required(savedMachineMapping),
  }),
});

export const deletedImageMapping = mapModel<ImageReference>().to(DeletedImageSchema);
