/**
 * Decides on which machines a saved guest can continue. QEMU refuses some others, but accepts a processor with fewer
 * features, on which the guest would crash. So all that matters is compared before.
 *
 * A guest keeps the machine of the QEMU that booted it. QEMU has the q35 machines of its last six years, so a cluster
 * can change its distribution's release without restarting VMs. A microvm has no versions, and QEMU 10 refuses one of
 * QEMU 7.2. QEMU does not guarantee a move to an older version.
 */
import { BlixardError } from "#base/errors.ts";
import { planAddressBits, takesWidthOfHost } from "#model/cluster/address-width.ts";
import {
  findLack,
  type GuestProcessor,
  HOST_CPU,
  isOtherClock,
  planBootProcessor,
  planCommonCpu,
  planContinuedCpu,
  TCG_CPU,
} from "#model/cluster/processor.ts";
import { isVersionSuitable, minorVersionOf, type SavedMachine } from "#model/image/image.ts";
import type { RuntimeCapabilities } from "../../runtime.ts";
import type { QemuPlan } from "./qemu-plan.ts";

/** Version 7.2 cannot open files for a migration, and version 11 accepts only sockets and pipes as descriptors. */
const FIRST_VERSION_WITH_STATE_FILES = 10;
const FIRST_VERSION_WITH_READ_ONLY_MEMORY = 8.2;

/** Its devices follow from this and from the VM: see `guest-devices.ts`. */
export type BareMachine = Omit<SavedMachine, "devices">;

export interface MachineHost {
  readonly capabilities: Pick<RuntimeCapabilities, "hypervisorVersion" | "processor" | "tscKhz" | "guestRuntime"> &
    Pick<SavedMachine, "accelerator">;
}

export interface MachineRequest extends Pick<SavedMachine, "machineType" | "hasBaggage"> {
  /** The model from the VM's spec. Empty: the user has named none. */
  readonly cpu: string;
  readonly commonCpu?: string | undefined;
  readonly commonAddressBits?: number | undefined;
  readonly memoryBytes: number;
}

/**
 * Plans the machine of a guest that boots on this host.
 * @throws BlixardError HYPERVISOR_FAILED if it cannot have its processor
 */
export function planBootMachine(host: MachineHost, wanted: MachineRequest): BareMachine {
  const { accelerator, hypervisorVersion, tscKhz = 0, processor } = host.capabilities;
  const { machineType, hasBaggage, commonAddressBits, memoryBytes } = wanted;
  const version = minorVersionOf(hypervisorVersion);
  const guest = chooseProcessor(host, wanted);
  const machine = { hypervisorVersion: version, accelerator, machineType, ...guest, tscKhz, hasBaggage };
  if (processor?.addressBits === undefined || !takesWidthOfHost(machine, memoryBytes)) return machine;
  return { ...machine, addressBits: planAddressBits(processor.addressBits, commonAddressBits, memoryBytes) };
}

function chooseProcessor({ capabilities }: MachineHost, { cpu, commonCpu }: MachineRequest): GuestProcessor {
  const { accelerator, processor } = capabilities;
  if (cpu === "" && accelerator === "tcg") return { cpu: TCG_CPU };
  if (processor === undefined) {
    throw new BlixardError("HYPERVISOR_FAILED", "the node does not know yet what its processor offers", {
      hint: "See the node's log for the reason.",
    });
  }
  // The node may have changed since the cluster chose it.
  const isCommon = commonCpu !== undefined && findLack(processor, { cpu: commonCpu }) === undefined;
  const chosen = cpu || (isCommon ? commonCpu : (planCommonCpu(processor, []) ?? HOST_CPU));
  const lack = findLack(processor, { cpu: chosen });
  if (lack === undefined) return planBootProcessor(processor, chosen);
  throw new BlixardError("HYPERVISOR_FAILED", `this node ${lack}`, {
    hint: "`blixard node get NODE` lists its models. Choose one with `blixard vm update NAME --cpu MODEL`.",
  });
}

/** Plans the machine of a saved guest on this host, which must suit it. */
export function planContinuedMachine({ capabilities }: MachineHost, saved: BareMachine): BareMachine {
  const { processor, tscKhz = 0 } = capabilities;
  return { ...saved, cpu: processor === undefined ? saved.cpu : planContinuedCpu(processor, saved), tscKhz };
}

/** Plans how this host's QEMU continues a saved guest. */
export function planContinuation(
  saved: Pick<SavedMachine, "hypervisorVersion">,
  { capabilities }: Pick<MachineHost, "capabilities">,
): Pick<QemuPlan, "machineVersion" | "opensStateFiles" | "opensMemoryReadOnly"> {
  const offered = minorVersionOf(capabilities.hypervisorVersion);
  return {
    // Some distributions name the machine of their own version differently.
    machineVersion: saved.hypervisorVersion === offered ? undefined : saved.hypervisorVersion,
    opensStateFiles: Number.parseInt(offered, 10) >= FIRST_VERSION_WITH_STATE_FILES,
    opensMemoryReadOnly: Number(offered) >= FIRST_VERSION_WITH_READ_ONLY_MEMORY,
  };
}

/** Returns the reasons why the guest cannot continue on this host, or none if it can. */
export function findDifferences(saved: BareMachine, { capabilities }: MachineHost): readonly string[] {
  const { accelerator, hypervisorVersion, tscKhz = 0 } = capabilities;
  if (saved.accelerator !== accelerator) return compare("accelerator", saved.accelerator, accelerator);
  return [
    ...(isVersionSuitable(saved, hypervisorVersion)
      ? []
      : compare("QEMU", saved.hypervisorVersion, minorVersionOf(hypervisorVersion))),
    ...compareProcessors(saved, capabilities),
    ...(saved.addressBits === undefined && takesWidthOfHost(saved)
      ? ["version 0.1 did not record the width of the guest's addresses"]
      : []),
    ...(isOtherClock(saved.tscKhz, tscKhz) ? compare("processor clock", `${saved.tscKhz} kHz`, `${tscKhz} kHz`) : []),
  ];
}

function compareProcessors(saved: BareMachine, { processor }: MachineHost["capabilities"]): readonly string[] {
  if (saved.cpu === TCG_CPU && saved.accelerator === "tcg") return [];
  const lack = processor === undefined ? "does not know yet what its processor offers" : findLack(processor, saved);
  return lack === undefined ? [] : [`this node ${lack}`];
}

function compare(what: string, saved: string, offered: string): readonly string[] {
  return saved === offered ? [] : [`${what} ${saved}, this node has ${offered}`];
}
