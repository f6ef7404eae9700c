/**
 * On which machines a saved guest can continue. QEMU refuses some others, but accepts a processor with fewer features,
 * on which the guest would crash. So all that matters is compared before.
 */
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { isVersionSuitable, minorVersionOf, type SavedMachine } from "#model/image/image.ts";
import type { RuntimeCapabilities } from "../../runtime.ts";
import { type QemuPlan, TCG_CPU } from "./qemu-arguments.ts";

/** The guest's clock runs by this counter. The kernel measures it again at every boot of the host. */
const TSC_TOLERANCE = 0.001;
/** Version 7.2 cannot open files for a migration, and version 11 accepts only sockets and pipes as descriptors. */
const FIRST_VERSION_WITH_STATE_FILES = 10;

export interface MachineHost {
  readonly capabilities: RuntimeCapabilities & Pick<SavedMachine, "accelerator">;
  readonly tscKhz: number | undefined;
}

/** @param machine what the guest is given on this host */
export function savedMachineOf(
  { capabilities, tscKhz }: MachineHost,
  { machineType, machineVersion, hasBaggage }: Pick<QemuPlan, "machineType" | "machineVersion" | "hasBaggage">,
): SavedMachine {
  const { accelerator, hypervisorVersion } = capabilities;
  return {
    hypervisorVersion: machineVersion ?? minorVersionOf(hypervisorVersion),
    accelerator,
    machineType,
    cpu: accelerator === "kvm" ? describeHostCpu(readFileSync("/proc/cpuinfo", "utf8")) : TCG_CPU,
    tscKhz: tscKhz ?? 0,
    hasBaggage,
  };
}

/** How this host's QEMU continues a saved guest. */
export function planContinuation(
  saved: Pick<SavedMachine, "hypervisorVersion">,
  { capabilities }: Pick<MachineHost, "capabilities">,
): Pick<QemuPlan, "machineVersion" | "opensStateFiles"> {
  const offered = minorVersionOf(capabilities.hypervisorVersion);
  return {
    // Some distributions name the machine of their own version differently.
    machineVersion: saved.hypervisorVersion === offered ? undefined : saved.hypervisorVersion,
    opensStateFiles: Number.parseInt(offered, 10) >= FIRST_VERSION_WITH_STATE_FILES,
  };
}

/** The processor's name, and a sum that changes with its features. */
export function describeHostCpu(cpuinfo: string): string {
  const valueOf = (name: string): string => new RegExp(`^${name}\\s*: (.*)$`, "m").exec(cpuinfo)?.[1] ?? "";
  const features = createHash("sha256").update(valueOf("flags")).digest("hex").slice(0, 8);
  return `${valueOf("model name").trim()} (features ${features})`;
}

/** Why the guest cannot continue on this machine. Empty: it can. */
export function findDifferences(saved: SavedMachine, offered: SavedMachine): readonly string[] {
  const isOtherClock =
    saved.tscKhz > 0 && offered.tscKhz > 0 && Math.abs(saved.tscKhz / offered.tscKhz - 1) > TSC_TOLERANCE;
  return [
    ...(isVersionSuitable(saved, offered.hypervisorVersion)
      ? []
      : compare("QEMU", saved.hypervisorVersion, offered.hypervisorVersion)),
    ...compare("accelerator", saved.accelerator, offered.accelerator),
    ...compare("processor", saved.cpu, offered.cpu),
    ...(isOtherClock ? compare("processor clock", `${saved.tscKhz} kHz`, `${offered.tscKhz} kHz`) : []),
  ];
}

function compare(what: string, saved: string, offered: string): readonly string[] {
  return saved === offered ? [] : [`${what} ${saved}, this node has ${offered}`];
}
