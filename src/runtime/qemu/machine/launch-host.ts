/** Describes what the QEMU runtime knows about its host when it launches, saves or suspends guests. */
import { chmod, mkdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { GuestReport } from "#guardian/protocol.ts";
import type { SavedMachine } from "#model/image/image.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import type { RuntimeCapabilities } from "../../runtime.ts";
import { type Confinement, createConfinement } from "../host/confinement.ts";
import type { OwnPorts } from "#model/cluster/own-ports.ts";
import type { EgressGuard } from "#network/egress/egress-guard.ts";
import type { DiskAccess } from "../host/host-io.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import type { MachineEnvironment } from "./machine-effects.ts";
import type { QemuMachine } from "./qemu-machine.ts";
import type { RenewalQueue } from "../guest/renewal-queue.ts";
import type { SealedMemory } from "../host/sealed-memory.ts";
import { createVersionReader } from "../host/qemu-version.ts";
import type { MachineSecrets } from "./machine-effects.ts";
import type { InstalledRuntime } from "../host/installed-runtime.ts";

/** The host offers this to new guests at one moment. See `host-offer.ts`. */
export interface HostOffer {
  readonly capabilities: RuntimeCapabilities & Pick<SavedMachine, "accelerator" | "machineType">;
}

export type OfferingHost = LaunchHost & HostOffer;

export interface LaunchHost extends Omit<MachineEnvironment, "host"> {
  /** Version of QEMU, which an upgrade may have replaced since the start. */
  readonly readVersion: () => Promise<string>;
  readonly qemuPath: string;
  /** Containers boot it, and so do the guests that work for the node. */
  readonly installed: InstalledRuntime;
  readonly tools: FindToolOptions;
  readonly isRoot: boolean;
  readonly confinement: Confinement;
  /** Undefined: guests with egress may connect anywhere. */
  readonly egressGuard: EgressGuard | undefined;
  /** No guest gets them. */
  readonly ownPorts: readonly OwnPorts[];
  /** Probes the host when the first guest needs it. */
  readonly diskAccess: (mayUseIoUring: boolean) => Promise<DiskAccess>;
  /** Memory that no VM gets: it is for the node, the system and the hypervisors. */
  readonly reservedMemoryBytes: number;
  readonly sealedMemory: SealedMemory;
  readonly renewals: RenewalQueue;
  /** Creates the machine for a started guest and registers it for reports. */
  readonly addMachine: (report: GuestReport, note: InstanceNote, secrets: MachineSecrets) => QemuMachine;
}

// --- Finds the programs that run guests, and creates the directories of guests.

export interface HostOptions extends Pick<LaunchHost, "tools" | "isRoot" | "clock"> {
  readonly vmsDir: string;
  readonly runDir: string;
  /** Name or absolute path. */
  readonly qemuBinary: string;
  readonly accelerator: "auto" | "kvm" | "tcg";
  readonly machine: "auto" | "q35" | "microvm";
}

type PreparedHost = Pick<LaunchHost, "readVersion" | "qemuPath" | "tools" | "isRoot" | "confinement" | "clock">;

/** @throws BlixardError TOOL_MISSING, TOOL_TOO_OLD */
export async function prepareHost(options: HostOptions): Promise<PreparedHost> {
  const { vmsDir, runDir, tools, isRoot, clock } = options;
  const qemuPath = findTool(options.qemuBinary, tools);
  const directories = { vmsDir, runDir, usersDir: join(dirname(vmsDir), "users") };
  const confinement = createConfinement({ tools, directories: isRoot ? directories : undefined });
  await mkdir(runDir, { recursive: true });
  await mkdir(vmsDir, { recursive: true, mode: 0o700 });
  await chmod(vmsDir, 0o700);
  const readVersion = createVersionReader(qemuPath);
  await readVersion();
  return { readVersion, qemuPath, tools, isRoot, confinement, clock };
}
