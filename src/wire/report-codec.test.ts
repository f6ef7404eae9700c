import assert from "node:assert/strict";
import { test } from "node:test";
import type { DiskCopyChange } from "#disks/rules/disk-copy.ts";
import { diskCopyChangeMapping, migrationEndMapping } from "./report-codec.ts";

test("each kind of report arrives with its own fields", () => {
  const changes: DiskCopyChange[] = [
    { kind: "complete", epoch: 1 },
    { kind: "ended", epoch: 2, reason: "" },
    { kind: "abandoned", epoch: 3, reason: "the disk is full", hasFailed: true },
    { kind: "scrubbed", epoch: 4, differences: [{ disk: "root", bytes: 4096 }], requestTimeMs: 5 },
  ];
  for (const change of changes) {
    assert.partialDeepStrictEqual(diskCopyChangeMapping.fromWire(diskCopyChangeMapping.toWire(change)), change);
  }
});

test("a migration that is called off without a reason does not count as arrived", () => {
  const message = migrationEndMapping.toWire({ kind: "called_off", failure: "" });
  assert.equal(migrationEndMapping.fromWire(message).kind, "called_off");
});

test("a report of an unknown kind is refused", () => {
  const message = { ...migrationEndMapping.toWire({ kind: "arrived", haltTimeMs: 1 }), kind: "newer" };
  assert.throws(() => migrationEndMapping.fromWire(message), { code: "INVALID_ARGUMENT" });
});
