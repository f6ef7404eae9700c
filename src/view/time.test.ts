import assert from "node:assert/strict";
import { test } from "node:test";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { ageText, remainingText } from "./time.ts";

test("a token from a clock that was ahead has no age, and no more time left than its lease", () => {
  const [createTime, expireTime] = [86_400_000, 86_400_000 + 90_000].map(timestampFromMs);
  const textsAt = (nowMs: number) => [ageText(createTime, nowMs), remainingText(expireTime, nowMs, createTime)];
  assert.deepEqual(textsAt(0), ["future", "1m30s"]);
  assert.deepEqual(textsAt(86_410_000), ["10s", "1m20s"]);
});
