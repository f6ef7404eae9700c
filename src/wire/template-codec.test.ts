import assert from "node:assert/strict";
import { test } from "node:test";
import { TCG_CPU } from "#model/cluster/processor.ts";
import { aSavedMachine } from "#test/support/store-fixtures.ts";
import { parseSavedMachine, savedMachineMapping } from "./template-codec.ts";

test("the machine of a guest from another node cannot add options to QEMU's arguments", () => {
  for (const cpu of [TCG_CPU, "host,-vmx,-svm", "Skylake-Server-v4,+sse4.1"]) {
    const machine = aSavedMachine({ cpu });
    assert.deepEqual(parseSavedMachine(savedMachineMapping.toWire(machine)), machine);
  }
  for (const changed of [
    { hypervisorVersion: "7.2.0,other=on" },
    { cpu: "qemu64,other=on" },
    { cpu: "qemu64,other" },
  ]) {
    const message = savedMachineMapping.toWire(aSavedMachine(changed));
    assert.throws(() => parseSavedMachine(message), { code: "INVALID_ARGUMENT" });
  }
});
