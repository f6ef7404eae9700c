/** Converts an image to the API's message. */
import { create } from "@bufbuild/protobuf";
import { DiskFirmware, DiskFormat, ImageSchema, type Image as ImageMessage } from "#gen/api/blixard/v1/image_pb.ts";
import type { ImageManifest } from "#model/image/image.ts";
import { SHARED } from "#model/project.ts";
import { timeToMessage } from "./common-codec.ts";
import { diskFirmwareCodec, diskFormatCodec, imageFileRoleCodec } from "./enum-codec.ts";

/** @param usedBy names of VMs */
export function imageToMessage(image: ImageManifest, usedBy: readonly string[], shared = false): ImageMessage {
  return create(ImageSchema, {
    project: image.project === SHARED ? "" : image.project,
    shared,
    name: image.name,
    digest: image.digest,
    files: image.files.map((file) => ({
      role: imageFileRoleCodec.toWire(file.role),
      sizeBytes: BigInt(file.sizeBytes),
      sha256: file.sha256,
      diskFormat: file.diskFormat === undefined ? DiskFormat.UNSPECIFIED : diskFormatCodec.toWire(file.diskFormat),
      firmware: file.firmware === undefined ? DiskFirmware.UNSPECIFIED : diskFirmwareCodec.toWire(file.firmware),
      virtualSizeBytes: BigInt(file.virtualSizeBytes ?? 0),
      chunkCount: Math.ceil(file.sizeBytes / file.chunkSizeBytes),
    })),
    commandLine: image.commandLine,
    sizeBytes: BigInt(image.files.reduce((bytes, file) => bytes + file.sizeBytes, 0)),
    createTime: timeToMessage(image.createTimeMs),
    guestAgent: image.guestAgent,
    source: image.source,
    usedBy: [...usedBy],
  });
}
