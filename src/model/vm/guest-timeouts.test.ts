import assert from "node:assert/strict";
import { it } from "node:test";
import { anAssignment } from "#test/support/agent-fixtures.ts";
import { bootTimeoutOf, gracePeriodOf, stopTimeoutOf } from "./guest-timeouts.ts";

const MINUTE_MS = 60_000;

it("a guest has more time to boot without KVM, unless the user has set the time", () => {
  for (const imageDiskBytes of [0, 2 ** 31]) {
    assert.equal(bootTimeoutOf(anAssignment({ imageDiskBytes }), "kvm"), 2 * MINUTE_MS);
    assert.equal(bootTimeoutOf(anAssignment({ imageDiskBytes }), "tcg"), 10 * MINUTE_MS);
  }
  assert.equal(bootTimeoutOf(anAssignment({}, { bootTimeoutMs: 5000 }), "tcg"), 5000);
});

it("a whole system has time to stop its services, unless the user has set the time", () => {
  const system = anAssignment({ imageDiskBytes: 2 ** 31 });
  assert.equal(stopTimeoutOf(system, "kvm"), 2 * MINUTE_MS);
  assert.equal(stopTimeoutOf(system, "tcg"), 10 * MINUTE_MS);
  assert.equal(stopTimeoutOf(anAssignment({ imageDiskBytes: 0 }), "tcg"), 15_000);
  assert.equal(stopTimeoutOf(anAssignment({ imageDiskBytes: 1 }, { stopTimeoutMs: 5000 }), "tcg"), 5000);
});

it("a user who chooses the time that is the default elsewhere gets exactly that time", () => {
  const chosen = anAssignment({ imageDiskBytes: 2 ** 31 }, { bootTimeoutMs: 2 * MINUTE_MS, stopTimeoutMs: 15_000 });
  assert.deepEqual([bootTimeoutOf(chosen, "tcg"), stopTimeoutOf(chosen, "tcg")], [2 * MINUTE_MS, 15_000]);
});

it("a container has more time to write its data without KVM, but its program keeps half of the stop timeout", () => {
  assert.equal(gracePeriodOf(MINUTE_MS, "kvm"), 57_000);
  assert.equal(gracePeriodOf(MINUTE_MS, "tcg"), 45_000);
  assert.equal(gracePeriodOf(4_000, "tcg"), 2_000);
});
