import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { ReadinessSource } from "#model/vm/vm.ts";
import { aSpec } from "#test/support/store-fixtures.ts";
import { bestReadiness, decideReadiness, mustReport, type ReadinessRule } from "./guest-readiness.ts";

const cloudGuest: ReadinessRule = { readyPort: undefined, expectsAgent: false, expectsSsh: false, mayReport: true };

function readyAfter(rule: Partial<ReadinessRule>, ...seen: ReadinessSource[]): ReadinessSource | undefined {
  return decideReadiness({ ...cloudGuest, ...rule }, new Set<ReadinessSource>(["hypervisor", ...seen]));
}

describe("a guest is ready", () => {
  it("only when the source that the user or the image selected reports it", () => {
    assert.equal(readyAfter({ readyPort: 80, expectsSsh: true }, "guest", "ssh", "qemu_agent"), undefined);
    assert.equal(readyAfter({ readyPort: 80 }, "guest", "port"), "port");
    assert.equal(readyAfter({ expectsAgent: true }, "ssh", "qemu_agent"), undefined);
    assert.equal(readyAfter({ expectsSsh: true }, "qemu_agent"), undefined, "users cannot log in yet");
    assert.equal(readyAfter({ expectsSsh: true }, "ssh"), "ssh");
  });

  it("when any source reports it, if none is selected", () => {
    assert.equal(readyAfter({}), undefined);
    assert.equal(readyAfter({}, "qemu_agent"), "qemu_agent");
    assert.equal(readyAfter({ mayReport: false }), "hypervisor", "nothing in it could report");
  });

  it("never without its check, also if its image has no agent", () => {
    const specs = [{ readyCommand: "pg_isready" }, { readyPort: 80 }, {}];
    assert.deepEqual(
      specs.map((spec) => mustReport(aSpec(spec), { guestAgent: false })),
      [true, true, false],
    );
  });

  it("by the best known source at the end of its boot time", () => {
    assert.equal(bestReadiness(new Set(["hypervisor", "qemu_agent"])), "qemu_agent");
    assert.equal(bestReadiness(new Set(["hypervisor"])), "hypervisor");
  });
});
