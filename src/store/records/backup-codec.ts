/** Like objects, these records are the API's messages. */
import { BackupJobSchema, BackupSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import { BackupTargetStatusSchema } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { createMessageCodec } from "./record-codec.ts";

export const backupCodec = createMessageCodec(BackupSchema);
export const backupJobCodec = createMessageCodec(BackupJobSchema);
export const backupListingCodec = createMessageCodec(BackupTargetStatusSchema);
