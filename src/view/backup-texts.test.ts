import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { durationFromMs, timestampFromDate } from "@bufbuild/protobuf/wkt";
import { VmBackupsSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { backupsText } from "./backup-texts.ts";

const at = (day: number, hour: number, minute: number) => timestampFromDate(new Date(2026, 11, day, hour, minute));
const nowMs = new Date(2026, 11, 26, 9, 0).getTime();

test("a VM says when it was backed up and tested, in the reader's time", () => {
  const bootCheck = { time: at(26, 3, 10), readyAfter: durationFromMs(41_200) };
  const text = backupsText(create(VmBackupsSchema, { lastTime: at(26, 3, 0), bootCheck }), nowMs);
  assert.equal(text, "last backup 03:00; restore tested 03:10, ready after 41 s");
});

test("an old backup has its date, and failures are not hidden", () => {
  const bootCheck = { time: at(26, 3, 10), failure: "no room" };
  const text = backupsText(
    create(VmBackupsSchema, { lastTime: at(24, 3, 0), failure: "it is full", bootCheck }),
    nowMs,
  );
  assert.equal(text, "last backup 2026-12-24 03:00; failed: it is full; restore test failed 03:10: no room");
});

test("a backup from the future does not pass for today's", () => {
  const text = backupsText(create(VmBackupsSchema, { lastTime: at(30, 3, 0) }), nowMs);
  assert.equal(text, "last backup 2026-12-30 03:00 (in the future)");
});
