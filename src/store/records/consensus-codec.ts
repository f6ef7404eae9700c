/** Converts servers/<node> and members/<node> between model and messages. */
import { create } from "@bufbuild/protobuf";
import { MemberReportRecordSchema, ServerPartRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import type { MemberReport } from "#model/cluster/consensus.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { serverPartFromMessage, serverPartToMessage } from "#wire/consensus-codec.ts";
import { createRecordCodec } from "./record-codec.ts";

export const serverPartCodec = createRecordCodec(ServerPartRecordSchema, serverPartFromMessage, serverPartToMessage);

export const memberReportCodec = createRecordCodec(
  MemberReportRecordSchema,
  ({ schemaVersion: _version, $typeName: _type, time, ...message }): MemberReport => ({
    nodeId: message.nodeId,
    memberId: message.memberId,
    version: message.version,
    raftTerm: message.raftTerm,
    raftIndex: message.raftIndex,
    raftAppliedIndex: message.raftAppliedIndex,
    databaseSizeBytes: message.databaseSizeBytes,
    alarms: message.alarms,
    timeMs: timeFromMessage(time),
  }),
  ({ timeMs, alarms, ...report }: MemberReport) =>
    create(MemberReportRecordSchema, { ...report, alarms: [...alarms], time: timeToMessage(timeMs) }),
);
