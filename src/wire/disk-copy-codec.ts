/** Converts the result of a scrub, which a node reports. */
import { type DiskScrub, DiskScrubSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import type { DiskCopyChange } from "#model/vm/disk-copy.ts";
import type { DiskDifference } from "#model/vm/vm-placement.ts";
import { mapModel } from "./mapping.ts";
import { keepUnknown } from "./unknown-fields.ts";

/** No VM has this many disks. */
const MAXIMUM_DIFFERENCES = 64;

export const scrubToMessage = mapModel<Extract<DiskCopyChange, { kind: "scrubbed" }>>().oneWayTo(DiskScrubSchema, {
  time: { property: "requestTimeMs" },
});

export function differencesFromMessage({ differences }: DiskScrub): readonly DiskDifference[] {
  return differences
    .slice(0, MAXIMUM_DIFFERENCES)
    .map((message) => keepUnknown({ disk: message.disk.slice(0, 64), bytes: Number(message.bytes) }, message));
}
