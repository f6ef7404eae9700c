import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type Processor, TCG_CPU } from "#model/cluster/processor.ts";
import { intel, milan, naples, processorWith, rome } from "#test/support/processors.ts";
import {
  type BareMachine,
  findDifferences,
  type MachineHost,
  type MachineRequest,
  planBootMachine,
  planContinuedMachine,
} from "./machine-compatibility.ts";

const GIB = 1024 ** 3;
const emulating = (more: Partial<MachineHost["capabilities"]> = {}): MachineHost => ({
  capabilities: { accelerator: "tcg", hypervisorVersion: "7.2.22", tscKhz: 2_400_000, processor: naples, ...more },
});
const withKvm = (processor: Processor): MachineHost => emulating({ accelerator: "kvm", tscKhz: undefined, processor });
const boot = (host: MachineHost, cpu = "", commonCpu?: string): BareMachine =>
  planBootMachine(host, { machineType: "microvm", hasBaggage: false, cpu, commonCpu, memoryBytes: GIB });
const saved = boot(emulating());

describe("a guest that boots", () => {
  it("gets the processor that the cluster has in common, or else the best one of its node", () => {
    assert.equal(boot(withKvm(milan), "", "EPYC-v2,+ibpb").cpu, "EPYC-v2,+ibpb");
    assert.equal(boot(withKvm(milan)).cpu, "EPYC-Milan-v1,+ibpb,+amd-ssbd,+pdpe1gb");
    assert.equal(boot(withKvm(naples), "", "EPYC-Rome-v2").cpu, "EPYC-v2,+ibpb,+pdpe1gb");
  });

  it("gets the same small processor on every node without KVM", () => assert.equal(saved.cpu, TCG_CPU));

  it("gets the model that its user has named, with a version that no machine type changes", () => {
    assert.equal(boot(withKvm(milan), "EPYC-Rome,+pku", "EPYC-v2").cpu, "EPYC-Rome-v2,+pku");
  });

  it("can run guests of its own only if its user has asked for that", () => {
    assert.equal(boot(withKvm(rome), "host").cpu, "host,-svm");
    assert.equal(boot(withKvm(intel), "host").cpu, "host,-vmx");
    assert.equal(boot(withKvm(rome), "host,+svm").cpu, "host");
  });

  it("is refused with the features that its node lacks", () => {
    assert.throws(() => boot(withKvm(rome), "EPYC-Milan"), /lacks pku, invpcid for the processor EPYC-Milan/);
    assert.throws(() => boot(withKvm(rome), "host,+vmx"), /lacks vmx for/);
    assert.throws(() => boot(withKvm(rome), "Zen9"), /does not know the processor model Zen9/);
  });
});

describe("a saved guest", () => {
  it("continues on an equal machine, even if its clock frequency was measured slightly differently", () => {
    assert.deepEqual(findDifferences(saved, emulating({ tscKhz: 2_400_100, hypervisorVersion: "7.2.23" })), []);
    assert.deepEqual(findDifferences(saved, emulating({ tscKhz: undefined })), []);
  });

  it("cannot continue on any other machine, and the error lists all differences", () => {
    const other = emulating({ hypervisorVersion: "10.0.2", tscKhz: 3_000_000, processor: processorWith([]) });
    assert.deepEqual(findDifferences(boot(emulating(), "EPYC"), other), [
      "QEMU 7.2, this node has 10.0",
      "this node lacks avx2 for the processor EPYC-v2",
      "processor clock 2400000 kHz, this node has 3000000 kHz",
    ]);
    assert.deepEqual(findDifferences(saved, withKvm(naples)), ["accelerator tcg, this node has kvm"]);
  });

  it("continues on newer versions of QEMU, as long as they have its machine", () => {
    const differences = (machineType: "q35" | "microvm", from: string, to: string): readonly string[] =>
      findDifferences({ ...saved, machineType, hypervisorVersion: from }, emulating({ hypervisorVersion: to }));
    for (const version of ["7.2", "8.0", "10.0", "12.2"]) assert.deepEqual(differences("q35", "7.2", version), []);
    assert.deepEqual(differences("q35", "10.0", "7.2"), ["QEMU 10.0, this node has 7.2"]);
    assert.deepEqual(differences("q35", "7.2", "13.0"), ["QEMU 7.2, this node has 13.0"]);
    assert.deepEqual(differences("microvm", "7.2", "10.0"), ["QEMU 7.2, this node has 10.0"]);
  });

  it("keeps its model on a better processor, and does not need features that it never saw", () => {
    const guest = boot(withKvm(rome), "", "EPYC-v2,+ibpb");
    for (const host of [withKvm(milan), withKvm(naples)]) {
      assert.deepEqual(findDifferences(guest, host), []);
      assert.deepEqual(planContinuedMachine(host, guest), guest);
    }
    assert.deepEqual(findDifferences(boot(withKvm(naples), "host"), withKvm(processorWith(["avx2"]))), []);
  });

  it("with its host's processor continues on a better one, sees nothing new there, and can return", () => {
    const guest = boot(withKvm(rome), "host");
    assert.deepEqual(findDifferences(guest, withKvm(milan)), []);
    const moved = planContinuedMachine(withKvm(milan), guest);
    assert.equal(moved.cpu, "host,-invpcid,-pku,-svm");
    assert.deepEqual(findDifferences(moved, withKvm(rome)), []);
    assert.deepEqual(planContinuedMachine(withKvm(rome), moved), guest);
    assert.deepEqual(findDifferences(guest, withKvm(naples)), [
      "this node lacks amd-ssbd, clwb for the processor host",
    ]);
  });

  it("never continues on a processor of another vendor", () => {
    assert.deepEqual(findDifferences(boot(withKvm(rome), "Nehalem"), withKvm(intel)), [
      "this node has a processor of GenuineIntel, not AuthenticAMD",
    ]);
  });
});

describe("the width of a guest's addresses", () => {
  const hostWith = (addressBits: number): MachineHost => withKvm({ ...rome, addressBits });
  const bootOn = (host: MachineHost, more: Partial<MachineRequest> = {}): BareMachine =>
    planBootMachine(host, { machineType: "microvm", hasBaggage: false, cpu: "", memoryBytes: GIB, ...more });
  const widthOf = (more: Partial<MachineRequest>): number | undefined => bootOn(hostWith(46), more).addressBits;

  it("is the one that the cluster has in common, unless the node has less or the memory needs more", () => {
    assert.equal(widthOf({ commonAddressBits: 39 }), 39);
    assert.equal(widthOf({ commonAddressBits: 39, machineType: "q35", cpu: "host" }), 39);
    assert.equal(widthOf({}), 46);
    assert.equal(widthOf({ commonAddressBits: 52 }), 46);
    assert.equal(widthOf({ commonAddressBits: 39, memoryBytes: 384 * GIB }), 40);
    assert.equal(widthOf({ commonAddressBits: 39, memoryBytes: 1024 * GIB, machineType: "q35" }), 41);
  });

  it("needs no comparison if QEMU gives the guest the same one on every node", () => {
    assert.equal(saved.addressBits, undefined);
    assert.deepEqual(findDifferences(bootOn(hostWith(46), { machineType: "q35" }), hostWith(39)), []);
  });

  it("stays the same on a wider node, and keeps the guest from a narrower one", () => {
    const guest = bootOn(hostWith(46));
    assert.deepEqual(findDifferences(guest, hostWith(52)), []);
    assert.equal(planContinuedMachine(hostWith(52), guest).addressBits, 46);
    assert.deepEqual(findDifferences(guest, hostWith(39)), [
      "this node has addresses of 39 bits, and the guest needs 46",
    ]);
  });

  it("is unknown for a guest that version 0.1 has saved, which therefore does not continue", () => {
    assert.deepEqual(findDifferences({ ...bootOn(hostWith(46)), addressBits: undefined }, hostWith(46)), [
      "version 0.1 did not record the width of the guest's addresses",
    ]);
  });
});
