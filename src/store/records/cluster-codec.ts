/** Encodes the key `cluster`. */
import { ClusterRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import { mapModel } from "#wire/mapping.ts";
import { createRecordCodec } from "./record-codec.ts";

export interface Cluster {
  /** The first node chooses this UUID when it starts. */
  readonly id: string;
  readonly name: string;
  readonly createTimeMs: number;
  /** See `store-format.ts`. */
  readonly storeFormat: number;
}

export const clusterCodec = createRecordCodec(mapModel<Cluster>().to(ClusterRecordSchema));
