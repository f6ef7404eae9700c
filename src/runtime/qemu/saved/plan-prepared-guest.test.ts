import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { MaterializedGuest, MaterializedImage, SavedMachine } from "#model/image/image.ts";
import { parseVmSpec, type VmSpecInput } from "#model/vm/vm-spec.ts";
import { TCG_CPU } from "#model/cluster/processor.ts";
import { aSavedMachine } from "#test/support/store-fixtures.ts";
import { type PreparedGuestInput, planPreparedGuest } from "./plan-prepared-guest.ts";

const offered = aSavedMachine({ machineType: "q35", cpu: TCG_CPU, tscKhz: 2_000_000 });
const image: MaterializedImage = {
  digest: "sha256:1",
  kernelPath: "/kernel",
  initrdPath: undefined,
  disk: undefined,
  commandLine: "",
  guestAgent: true,
};

const plan = (input: Partial<PreparedGuestInput>, spec: VmSpecInput = {}): string | undefined =>
  planPreparedGuest({
    image,
    spec: parseVmSpec({ image: "demo", ...spec }),
    host: { capabilities: offered },
    offered,
    warmStart: true,
    ...input,
  });

describe("VMs of an image", () => {
  test("continue from a prepared guest only with warm start", () => {
    assert.notEqual(plan({}), undefined);
    assert.equal(plan({ warmStart: false }), undefined);
  });

  test("share one if their machines are equal, whatever their names are", () => {
    assert.equal(plan({}, { hostname: "a", labels: { a: "b" } }), plan({}, { hostname: "b" }));
    assert.equal(plan({}), plan({ offered: { ...offered, tscKhz: 2_000_001 } }));
    const others = [
      plan({}),
      plan({}, { memoryBytes: 2 ** 30 }),
      plan({}, { network: { kind: "user" } }),
      plan({}, { readyCommand: "true" }),
      plan({ offered: { ...offered, hypervisorVersion: "8.0" } }),
      plan({ image: { ...image, digest: "sha256:2" } }),
    ];
    assert.equal(new Set(others).size, others.length);
  });

  test("boot if the guest has no agent to renew its identity, has other disks, or has its own user data", () => {
    assert.equal(plan({}, { guestAgent: false }), undefined);
    assert.equal(plan({}, { disks: [{ name: "data", sizeBytes: 2 ** 30 }] }), undefined);
    assert.equal(plan({}, { userData: "#!/bin/sh\n" }), undefined);
  });
});

describe("VMs of a template", () => {
  const saved = (fromImage: boolean, machine: SavedMachine): Partial<PreparedGuestInput> => {
    const spec = parseVmSpec({ image: "demo" });
    const guest: MaterializedGuest = { machine, fromImage, spec, bootMs: 1, memoryPath: "/m", devicesPath: "/d" };
    return { image: { ...image, guest }, warmStart: false };
  };

  test("need a prepared guest only if the saved one does not fit this node, and can be repeated", () => {
    const other = { ...offered, hypervisorVersion: "8.0" };
    assert.equal(plan(saved(true, offered)), undefined);
    assert.notEqual(plan(saved(true, other)), undefined);
    assert.equal(plan(saved(false, other)), undefined);
  });
});
