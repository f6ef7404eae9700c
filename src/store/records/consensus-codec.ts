/** Encodes servers/<node> and members/<node>. */
import { MemberReportRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import type { MemberReport } from "#model/cluster/consensus.ts";
import { unchanged } from "#wire/field-rules.ts";
import { mapModel } from "#wire/mapping.ts";
import { serverPartMapping } from "#wire/node-codec.ts";
import { createRecordCodec } from "./record-codec.ts";

export const serverPartCodec = createRecordCodec(serverPartMapping);

export const memberReportCodec = createRecordCodec(
  mapModel<MemberReport>().to(MemberReportRecordSchema, {
    raftTerm: unchanged<bigint>(),
    raftIndex: unchanged<bigint>(),
    raftAppliedIndex: unchanged<bigint>(),
    databaseSizeBytes: unchanged<bigint>(),
  }),
);
