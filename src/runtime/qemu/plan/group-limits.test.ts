import assert from "node:assert/strict";
import { test } from "node:test";
import { planGroupLimits } from "./group-limits.ts";

const GIBIBYTE = 1024 ** 3;

test("a guest that fills its node can use all its memory, and the node still keeps some", () => {
  const [hostBytes, reservedMemoryBytes] = [64 * GIBIBYTE, 4 * GIBIBYTE];
  const plan = { memoryBytes: hostBytes - reservedMemoryBytes, vcpus: 8, disks: [], accelerator: "kvm" } as const;
  const limits = planGroupLimits(plan, { cpuLimit: undefined, reservedMemoryBytes });
  assert.ok(limits.memoryBytes > plan.memoryBytes, "its hypervisor needs memory too");
  assert.ok(hostBytes - limits.reservedMemoryBytes >= limits.memoryBytes, "all guests together may have as much");
  assert.equal(limits.reservedMemoryBytes, 2 * GIBIBYTE);
});
