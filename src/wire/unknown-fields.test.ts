import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { SetAsideDisksRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import { olderDisksToMessage, setAsideFromRecord, setAsideToRecord } from "./older-disks-codec.ts";

test("fields of a newer version return to their message, and never get into one of another type", () => {
  const reported = create(SetAsideDisksRecordSchema, { epoch: 9n });
  reported.$unknown = [{ no: 99, wireType: 0, data: Uint8Array.of(1) }];
  const disks = setAsideFromRecord(reported);
  assert.deepEqual(setAsideToRecord({ ...disks, hasRun: true }).$unknown, reported.$unknown);
  const older = { ...disks, nodeId: "node-1", timeMs: 0, reason: "", isUnknown: true };
  assert.equal(olderDisksToMessage(older).$unknown, undefined);
});
