/** What the QEMU runtime knows about its host when it launches, saves or suspends guests. */
import type { GuardianClient } from "#guardian/guardian-client.ts";
import type { GuestReport } from "#guardian/protocol.ts";
import type { Clock } from "#base/clock.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { RuntimeCapabilities } from "../../runtime.ts";
import type { Confinement } from "../host/confinement.ts";
import type { EgressGuard } from "../network/egress-guard.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import type { QemuMachine } from "./qemu-machine.ts";
import type { RenewalQueue } from "../guest/renewal-queue.ts";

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
