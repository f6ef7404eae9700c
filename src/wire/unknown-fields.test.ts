import assert from "node:assert/strict";
import { create } from "@bufbuild/protobuf";
import { test } from "node:test";
import { VmRecordSchema, VmSettingsRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";

const $unknown = [{ no: 99, wireType: 0, data: Uint8Array.of(1) }];
const pending = keepUnknown({}, { ...create(VmSettingsRecordSchema), $unknown });

test("fields of a newer version return to their message, and never get into one of another type", () => {
  assert.deepEqual(restoreUnknown({ ...pending }, create(VmSettingsRecordSchema)).$unknown, $unknown);
  assert.equal(restoreUnknown({ ...pending }, create(VmRecordSchema)).$unknown, undefined);
});

test("a record keeps its own unknown fields when another value is spread into it", () => {
  const own = [{ no: 98, wireType: 0, data: Uint8Array.of(2) }];
  const intent = keepUnknown({}, { ...create(VmRecordSchema), $unknown: own });
  assert.deepEqual(restoreUnknown({ ...intent, ...pending }, create(VmRecordSchema)).$unknown, own);
});
