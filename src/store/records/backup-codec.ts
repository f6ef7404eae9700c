/** Like objects, these records are the API's messages. */
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import { BackupJobSchema, BackupSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import { BackupTargetStatusSchema } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { createRecordCodec, type RecordCodec } from "./record-codec.ts";

export const backupCodec = messageCodec(BackupSchema);
export const backupJobCodec = messageCodec(BackupJobSchema);
export const backupListingCodec = messageCodec(BackupTargetStatusSchema);

function messageCodec<D extends DescMessage>(schema: D): RecordCodec<MessageShape<D>> {
  const same = (message: MessageShape<D>): MessageShape<D> => message;
  return createRecordCodec(schema, same, same);
}
