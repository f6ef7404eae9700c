import assert from "node:assert/strict";
import { it } from "node:test";
import fc from "fast-check";
import { anyVmSpecInput } from "#test/support/vm-spec-arbitrary.ts";
import { BlixardError } from "#base/errors.ts";
import { vmFields } from "./vm-fields.ts";
import { parseVmSpec, type VmSpecInput } from "./vm-spec.ts";
import type { VmSpec } from "./vm.ts";
import { MAXIMUM_DISKS } from "./vm-disk.ts";

it("any value becomes a spec within the limits, or a typed error with a field and a hint", () => {
  let accepted = 0;
  fc.assert(
    fc.property(
      fc.oneof({ weight: 19, arbitrary: anyVmSpecInput }, { weight: 1, arbitrary: fc.anything() }),
      (value) => {
        const spec = parseOrCheckError(value as VmSpecInput);
        if (spec === undefined) return;
        accepted++;
        assertWithinLimits(spec);
      },
    ),
    { numRuns: 500, seed: 1 },
  );
  assert.ok(accepted > 50, `only ${accepted} inputs were accepted: the generator tests refusals only`);
});

it("parsing a complete spec does not change it", () => {
  fc.assert(
    fc.property(anyVmSpecInput, (value) => {
      const spec = parseOrCheckError(value as VmSpecInput);
      if (spec !== undefined) assert.deepEqual(parseVmSpec(spec), spec);
    }),
    { numRuns: 500, seed: 2 },
  );
});

function parseOrCheckError(value: VmSpecInput): VmSpec | undefined {
  try {
    return parseVmSpec(value);
  } catch (error) {
    assert.ok(error instanceof BlixardError, String(error));
    assert.equal(error.code, "INVALID_ARGUMENT");
    assert.ok(error.field?.startsWith("spec") && error.hint !== undefined && error.message.length < 500);
    return undefined;
  }
}

function assertWithinLimits(spec: VmSpec): void {
  assert.ok(Number.isInteger(spec.vcpus) && spec.vcpus >= 1 && spec.vcpus <= 64);
  assert.ok(Number.isInteger(spec.memoryBytes) && spec.memoryBytes >= vmFields.memoryBytes.minimum);
  assert.ok(spec.commandLine.length <= vmFields.commandLine.maximumLength && !/[\n\r\0]/.test(spec.commandLine));
  assert.ok(spec.disks.length <= MAXIMUM_DISKS);
  assert.equal(new Set(spec.disks.map((entry) => entry.name)).size, spec.disks.length);
  assert.ok((spec.bootTimeoutMs === 0 || spec.bootTimeoutMs >= 1000) && spec.bootTimeoutMs <= 3_600_000);
  assert.ok((spec.stopTimeoutMs === 0 || spec.stopTimeoutMs >= 100) && spec.stopTimeoutMs <= 3_600_000);
  assert.ok(["restart", "hold"].includes(spec.onNodeLoss));
  assert.ok(["never", "on-failure", "always"].includes(spec.restartPolicy));
  const keeps = spec.disks.some((entry) => entry.kind === "persistent") && !spec.acceptDiskLoss;
  if (keeps) assert.equal(spec.onNodeLoss, "hold");
  if (spec.network.kind === "user") {
    for (const entry of spec.network.ports) {
      assert.ok(entry.guestPort >= 1 && entry.guestPort <= 65_535 && entry.hostPort >= 0 && entry.hostPort <= 65_535);
    }
  }
}
