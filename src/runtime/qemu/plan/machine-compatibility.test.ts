import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { SavedMachine } from "#model/image/image.ts";
import { describeHostCpu, findDifferences, savedMachineOf } from "./machine-compatibility.ts";

const saved: SavedMachine = {
  hypervisorVersion: "7.2",
  accelerator: "tcg",
  machineType: "microvm",
  cpu: "qemu64",
  tscKhz: 2_400_000,
  hasBaggage: false,
};

describe("a saved guest", () => {
  it("continues on an equal machine, even if its clock frequency was measured slightly differently", () => {
    assert.deepEqual(findDifferences(saved, { ...saved, tscKhz: 2_400_100 }), []);
    assert.deepEqual(findDifferences(saved, { ...saved, tscKhz: 0 }), []);
  });

  it("cannot continue on any other machine, and the error lists all differences", () => {
    const offered = { ...saved, hypervisorVersion: "10.0", cpu: "host", tscKhz: 3_000_000 };
    assert.deepEqual(findDifferences(saved, offered), [
      "QEMU 7.2, this node has 10.0",
      "processor qemu64, this node has host",
      "processor clock 2400000 kHz, this node has 3000000 kHz",
    ]);
  });

  it("continues on newer versions of QEMU, as long as they have its machine", () => {
    const differences = (machineType: "q35" | "microvm", from: string, to: string): readonly string[] =>
      findDifferences({ ...saved, machineType, hypervisorVersion: from }, { ...saved, hypervisorVersion: to });
    for (const version of ["7.2", "8.0", "10.0", "12.2"]) assert.deepEqual(differences("q35", "7.2", version), []);
    assert.deepEqual(differences("q35", "10.0", "7.2"), ["QEMU 10.0, this node has 7.2"]);
    assert.deepEqual(differences("q35", "7.2", "13.0"), ["QEMU 7.2, this node has 13.0"]);
    assert.deepEqual(differences("microvm", "7.2", "10.0"), ["QEMU 7.2, this node has 10.0"]);
  });

  it("can continue after a patch release of QEMU", () => {
    const capabilities = {
      driver: "qemu",
      accelerator: "tcg",
      acceleratorReason: "",
      kvmUsable: false,
      machineType: "microvm",
      hypervisorVersion: "7.2.23",
    } as const;
    assert.equal(savedMachineOf({ capabilities, tscKhz: undefined }, saved).hypervisorVersion, "7.2");
  });

  it("distinguishes processors with the same name by their features", () => {
    const cpu = (flags: string): string => `processor\t: 0\nmodel name\t: Some CPU\nflags\t\t: ${flags}\n\n`;
    assert.match(describeHostCpu(cpu("fpu vme")), /^Some CPU \(features [0-9a-f]{8}\)$/);
    assert.notEqual(describeHostCpu(cpu("fpu vme")), describeHostCpu(cpu("fpu")));
  });
});
