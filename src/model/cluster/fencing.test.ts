import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { planFenceDeadline } from "./fencing.ts";

test("guests end shortly before their lease does, with enough time to kill them", () => {
  fc.assert(
    fc.property(fc.nat(1e9), fc.integer({ min: 1_000, max: 600_000 }), (sentUptimeMs, ttlMs) => {
      const leftMs = sentUptimeMs + ttlMs - planFenceDeadline({ sentUptimeMs, ttlMs });
      assert.ok(leftMs >= Math.min(3_000, ttlMs / 4) && leftMs <= 3_000);
    }),
  );
  assert.equal(planFenceDeadline({ sentUptimeMs: 100_000, ttlMs: 15_000 }), 112_000);
});
