/** Converts `cluster` between model and messages. */
import { create } from "@bufbuild/protobuf";
import { type ClusterRecord, ClusterRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { createRecordCodec } from "./record-codec.ts";

export interface Cluster {
  /** UUID. */
  readonly id: string;
  readonly name: string;
  readonly createTimeMs: number;
  /** See `store-format.ts`. */
  readonly storeFormat: number;
}

export const clusterCodec = createRecordCodec(
  ClusterRecordSchema,
  (message: ClusterRecord): Cluster => ({
    id: message.clusterId,
    name: message.name,
    createTimeMs: timeFromMessage(message.createTime),
    storeFormat: message.storeFormat,
  }),
  (cluster: Cluster) =>
    create(ClusterRecordSchema, {
      clusterId: cluster.id,
      name: cluster.name,
      createTime: timeToMessage(cluster.createTimeMs),
      storeFormat: cluster.storeFormat,
    }),
);
