/** Ports and values that all VMs of a node share. */
import type { Clock } from "#base/clock.ts";
import type { Accelerator, RuntimeDriver } from "#model/vm/vm.ts";
import type { Runtime, RuntimeCapabilities } from "#runtime/runtime.ts";
import type { ControlPlane, PeerNodes } from "../control-plane.ts";
import type { GuestSignalsEnvironment } from "../guest/guest-signals.ts";
import type { ImageSource } from "../image-source.ts";
import type { LogCourier } from "../log/log-courier.ts";
import type { DriveWatch } from "../node/drive-watch.ts";
import type { LaunchGate } from "../node/launch-gate.ts";
import type { NodeServices } from "../node/node-networks.ts";
import type { StatusReporter } from "../node/status-reporter.ts";
import type { VmTelemetry } from "./vm-telemetry.ts";
import type { InnerVms } from "./inner-vms.ts";

export interface VmEnvironment extends Pick<GuestSignalsEnvironment, "openGuestEndpoint" | "keepRecords"> {
  readonly identity: { readonly nodeId: string; readonly driver: RuntimeDriver; readonly accelerator: Accelerator };
  readonly capabilities: RuntimeCapabilities;
  readonly runtime: Runtime;
  readonly images: ImageSource;
  readonly readVmSecrets: ControlPlane["readVmSecrets"];
  readonly resolveImage: ControlPlane["resolveImage"];
  readonly endMigration: ControlPlane["endMigration"];
  readonly changeDiskCopy: ControlPlane["changeDiskCopy"];
  readonly changeVolume: ControlPlane["changeVolume"];
  readonly permitJobStart: ControlPlane["permitJobStart"];
  readonly askRestartTurn: ControlPlane["askRestartTurn"];
  readonly peerNodes: PeerNodes;
  readonly logs: Pick<LogCourier, "leave">;
  readonly services: Pick<NodeServices, "checksOf" | "drainOf">;
  readonly reporter: StatusReporter;
  readonly clock: Clock;
  /** A new ID for each run of a guest. */
  readonly newInstanceId: () => string;
  /** A VM's disks are compared with their copy at this interval. */
  readonly scrubIntervalMs: number;
  readonly launches: LaunchGate;
  readonly innerVms: InnerVms;
  readonly drive: Omit<DriveWatch, "start">;
  readonly vmTelemetry: VmTelemetry;
}
