/** Converts image manifests between model and messages. */
import { create } from "@bufbuild/protobuf";
import { DiskFirmware, DiskFormat as DiskFormatEnum } from "#gen/api/blixard/v1/image_pb.ts";
import {
  type ImageFileRecord,
  ImageFileRecordSchema,
  type ImageRecord,
  ImageRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import type { ImageFile, ImageManifest } from "#model/image/image.ts";
import { timeFromMessage, timeToMessage } from "./common-codec.ts";
import { diskFirmwareCodec, diskFormatCodec, imageFileRoleCodec } from "./enum-codec.ts";
import { savedGuestFromRecord, savedGuestToRecord } from "./template-codec.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";

export function imageRecordFromMessage(message: ImageRecord): ImageManifest {
  return {
    project: message.project,
    name: message.name,
    digest: message.digest,
    files: message.files.map(fileFromMessage),
    commandLine: message.commandLine,
    guestAgent: message.guestAgent,
    createTimeMs: timeFromMessage(message.createTime),
    operationId: message.operationId,
    ...(message.source && { source: message.source }),
    ...(message.appliedFrom !== "" && { appliedFrom: message.appliedFrom }),
    ...(message.guest === undefined ? {} : { guest: savedGuestFromRecord(message.guest) }),
  };
}

export function imageRecordToMessage(image: ImageManifest): ImageRecord {
  return create(ImageRecordSchema, {
    project: image.project,
    name: image.name,
    digest: image.digest,
    files: image.files.map(fileToMessage),
    commandLine: image.commandLine,
    createTime: timeToMessage(image.createTimeMs),
    guestAgent: image.guestAgent,
    operationId: image.operationId,
    source: image.source,
    appliedFrom: image.appliedFrom ?? "",
    guest: image.guest && savedGuestToRecord(image.guest),
  });
}

function fileFromMessage(message: ImageFileRecord): ImageFile {
  const role = imageFileRoleCodec.fromWire(message.role);
  if (role === undefined) throw new Error(`unknown role ${message.role} of an image file`);
  const file: ImageFile = {
    role,
    sizeBytes: Number(message.sizeBytes),
    sha256: hexOf(message.sha256),
    diskFormat: diskFormatCodec.fromWire(message.diskFormat),
    firmware: diskFirmwareCodec.fromWire(message.firmware),
    virtualSizeBytes: message.virtualSizeBytes === 0n ? undefined : Number(message.virtualSizeBytes),
    chunkSizeBytes: message.chunkSizeBytes,
    chunkSha256: message.chunkSha256.map(hexOf),
  };
  return keepUnknown(file, message);
}

function fileToMessage(file: ImageFile): ImageFileRecord {
  const message = create(ImageFileRecordSchema, {
    role: imageFileRoleCodec.toWire(file.role),
    sizeBytes: BigInt(file.sizeBytes),
    sha256: Buffer.from(file.sha256, "hex"),
    diskFormat: file.diskFormat === undefined ? DiskFormatEnum.UNSPECIFIED : diskFormatCodec.toWire(file.diskFormat),
    firmware: file.firmware === undefined ? DiskFirmware.UNSPECIFIED : diskFirmwareCodec.toWire(file.firmware),
    virtualSizeBytes: BigInt(file.virtualSizeBytes ?? 0),
    chunkSizeBytes: file.chunkSizeBytes,
    chunkSha256: file.chunkSha256.map((sum) => Buffer.from(sum, "hex")),
  });
  return restoreUnknown(file, message);
}

function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}
