/** Gives simulated guests the machine that the QEMU runtime would give them, with its own rules. */
import type { NodeRegistration } from "#model/cluster/node.ts";
import { findDifferences, planBootMachine, planContinuedMachine } from "#runtime/qemu/plan/machine-compatibility.ts";
import type { Machine, Runtime } from "#runtime/runtime.ts";
import { naples } from "#test/support/processors.ts";

export type Hypervisor = Partial<Pick<NodeRegistration, "hypervisorVersion" | "processor" | "guestRuntime">> & {
  readonly accelerator?: "kvm" | "tcg";
};

function completeHypervisor(hypervisor: Hypervisor) {
  return { accelerator: "kvm" as const, hypervisorVersion: "7.2.22", processor: naples, ...hypervisor };
}

/** A guardian keeps these for the next daemon. The keys are the IDs of instances. */
const keptHardware = new WeakMap<Hypervisor, Map<string, object>>();

export function withHardware(runtime: Runtime, hypervisor: Hypervisor): Runtime {
  const host = { capabilities: completeHypervisor(hypervisor) };
  const usual = host.capabilities.accelerator === "kvm" ? "microvm" : "q35";
  const kept = keptHardware.getOrInsert(hypervisor, new Map());
  function equip(machine: Machine): Machine {
    const hardware = kept.get(machine.instanceId);
    const state = { machine: { ...machine.migration.state.machine, ...hardware }, bootMs: 0 };
    return Object.assign(machine, { hardware, migration: { ...machine.migration, state } });
  }
  return {
    ...runtime,
    recover: async () =>
      (await runtime.recover()).map((each) =>
        each.kind === "running" ? { ...each, machine: equip(each.machine) } : each,
      ),
    start: async () => ({ ...(await runtime.start()), ...host.capabilities }),
    async launch(request, signal) {
      const { spec, commonCpu, commonAddressBits, arriving } = request;
      const wanted = { cpu: spec.cpu, memoryBytes: spec.memoryBytes, commonCpu, commonAddressBits, hasBaggage: false };
      const [difference] = arriving === undefined ? [] : findDifferences(arriving.machine, host);
      if (difference !== undefined) throw new Error(`the leader sent a guest that does not fit: ${difference}`);
      const booted = request.image.usesNodeKernel === true && { runtime: hypervisor.guestRuntime };
      const hardware =
        arriving === undefined
          ? { ...planBootMachine(host, { ...wanted, machineType: spec.machine ?? usual }), ...booted }
          : planContinuedMachine(host, arriving.machine);
      kept.set(request.instanceId, hardware);
      return equip(await runtime.launch(request, signal));
    },
  };
}
