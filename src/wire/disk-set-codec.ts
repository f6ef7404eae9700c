/** Converts disk sets, which VMs and volumes store alike. */
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import { DiskSetSchema } from "#gen/api/blixard/v1/disk_set_pb.ts";
import { type DiskSet, diskSetStates, type TrashExpiry } from "#disks/rules/disk-set.ts";
import { timeFromMessage, timeToMessage } from "./common-codec.ts";
import { type Codec, omitEmpty, oneOf, orElse } from "./field-rules.ts";
import { mapModel } from "./mapping.ts";

/** Records have a time for each expiry. These two have passed on every clock. */
const STORED_TIMES_MS = { purged: 1, nothing_to_keep: 2 } as const;

function toStoredMs(expiry: TrashExpiry): number {
  return expiry.state === "kept" ? expiry.timeMs : STORED_TIMES_MS[expiry.state];
}

function fromStoredMs(timeMs: number): TrashExpiry {
  if (timeMs === STORED_TIMES_MS.purged) return { state: "purged" };
  return timeMs === STORED_TIMES_MS.nothing_to_keep ? { state: "nothing_to_keep" } : { state: "kept", timeMs };
}

export const expiryMsCodec: Codec<TrashExpiry, bigint> = {
  toWire: (expiry) => BigInt(Math.round(toStoredMs(expiry))),
  fromWire: (timeMs) => fromStoredMs(Number(timeMs)),
};

export const expiryCodec: Codec<TrashExpiry, Timestamp> = {
  toWire: (expiry) => timeToMessage(toStoredMs(expiry)),
  fromWire: (time) => fromStoredMs(timeFromMessage(time)),
};

export const diskSetMapping = mapModel<DiskSet>().to(DiskSetSchema, {
  // A set in a state of a newer version is never deleted.
  state: orElse(oneOf(diskSetStates), "found"),
  expiryTime: omitEmpty({ ...expiryCodec, property: "expiry" } as const),
});
