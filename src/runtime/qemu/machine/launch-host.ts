/** What the QEMU runtime knows about its host when it launches, saves or suspends guests. */
import { chmod, mkdir } from "node:fs/promises";
import type { GuardianClient } from "#guardian/guardian-client.ts";
import type { GuestReport } from "#guardian/protocol.ts";
import type { Clock } from "#base/clock.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { RuntimeCapabilities } from "../../runtime.ts";
import { type Confinement, createConfinement } from "../host/confinement.ts";
import type { EgressGuard } from "#network/egress/egress-guard.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import type { QemuMachine } from "./qemu-machine.ts";
import type { RenewalQueue } from "../guest/renewal-queue.ts";
import { probeAccelerator } from "../host/accelerator-probe.ts";
import { planMachineType, readHostTscKhz } from "../host/host-tsc.ts";
import { createVersionReader } from "../host/qemu-version.ts";

export interface LaunchHost {
  readonly capabilities: RuntimeCapabilities & { readonly accelerator: "kvm" | "tcg" };
  /** Version of QEMU, which an upgrade may have replaced since the start. */
  readonly readVersion: () => Promise<string>;
  readonly machineType: "q35" | "microvm";
  readonly tscKhz: number | undefined;
  readonly qemuPath: string;
  readonly guestAgentPath: string;
  readonly tools: FindToolOptions;
  readonly isRoot: boolean;
  readonly confinement: Confinement;
  /** Undefined: guests with egress may connect to this host. */
  readonly egressGuard: EgressGuard | undefined;
  readonly renewals: RenewalQueue;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly client: () => Promise<GuardianClient>;
  /** Creates the machine for a started guest and registers it for reports. */
  readonly addMachine: (report: GuestReport, note: InstanceNote) => QemuMachine;
}

// --- Finds out what this host can run, and with which programs. Creates the directories of guests.

export interface HostOptions {
  readonly vmsDir: string;
  readonly runDir: string;
  /** Name or absolute path. */
  readonly qemuBinary: string;
  readonly tools: FindToolOptions;
  readonly accelerator: "auto" | "kvm" | "tcg";
  readonly machine: "auto" | "q35" | "microvm";
  /** One user for all guests. Default: a separate one for each VM. Only as root. */
  readonly user: string | undefined;
  readonly isRoot: boolean;
  readonly clock: Clock;
}

type PreparedHost = Pick<
  LaunchHost,
  "capabilities" | "readVersion" | "machineType" | "tscKhz" | "qemuPath" | "tools" | "isRoot" | "confinement" | "clock"
>;

/** @throws BlixardError TOOL_MISSING, TOOL_TOO_OLD, KVM_UNUSABLE */
export async function prepareHost(options: HostOptions): Promise<PreparedHost> {
  const { vmsDir, runDir, tools, isRoot, clock } = options;
  const qemuPath = findTool(options.qemuBinary, tools);
  const confinement = createConfinement({ tools, isRoot, user: options.user });
  await mkdir(runDir, { recursive: true });
  await mkdir(vmsDir, { recursive: true, mode: 0o700 });
  await chmod(vmsDir, 0o700);
  const readVersion = createVersionReader(qemuPath);
  const [hypervisorVersion, choice] = await Promise.all([
    readVersion(),
    probeAccelerator({
      accelerator: options.accelerator,
      qemuPath,
      directory: runDir,
      wrapper: confinement.wrapperFor("probe", { needsHostNetwork: false }),
      clock,
    }),
  ]);
  const { accelerator } = choice;
  const { machineType, tscKhz } = planMachineType({
    configured: options.machine,
    accelerator,
    tscKhz: readHostTscKhz(),
  });
  const capabilities = {
    driver: "qemu" as const,
    accelerator,
    acceleratorReason: choice.reason,
    kvmUsable: choice.kvmUsable,
    hypervisorVersion,
    machineType,
  };
  return { capabilities, readVersion, machineType, tscKhz, qemuPath, tools, isRoot, confinement, clock };
}
