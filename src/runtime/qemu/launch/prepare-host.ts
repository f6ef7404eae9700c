/** Finds out what this host can run, and with which programs. Creates the directories of guests. */
import { chmod, mkdir } from "node:fs/promises";
import type { Clock } from "#base/clock.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { probeAccelerator } from "../host/accelerator-probe.ts";
import { createConfinement } from "../host/confinement.ts";
import { planMachineType, readHostTscKhz } from "../host/host-tsc.ts";
import type { LaunchHost } from "../machine/launch-host.ts";
import { createVersionReader } from "../host/qemu-version.ts";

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
