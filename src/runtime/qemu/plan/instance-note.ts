/** Data about an instance that the guardian stores for the next daemon. */
import type { GroupLimits, GuestReport } from "#guardian/protocol.ts";
import type { SavedMachine } from "#model/image/image.ts";
import type { PublishedPort } from "#model/vm/vm-network.ts";
import type { SecretPlaces } from "../../guest/plan-secrets.ts";
import type { QemuPlan } from "./qemu-plan.ts";

export interface InstanceNote {
  readonly version: 1;
  readonly vmName: string;
  /** Undefined: the guest boots from its disk. */
  readonly kernelCommandLine: string | undefined;
  readonly memoryBytes: number;
  /** Blixard's agent runs in it. */
  readonly expectsAgent: boolean;
  /** It has SSH keys, so it is ready when its ssh server is. */
  readonly expectsSsh: boolean;
  /** It may serve ssh. */
  readonly hasSsh: boolean;
  /** Something in it may report that it is ready. */
  readonly mayReport: boolean;
  /** It is ready when this port accepts connections. */
  readonly readyPort: number | undefined;
  /** If it is not ready in time, its boot has failed. */
  readonly mustReport: boolean;
  /** The program of its container image gets at most this time to end. Undefined: only the stop timeout limits it. */
  readonly gracePeriodMs?: number | undefined;
  /** Undefined: the guest has no plan. */
  readonly secretPlaces?: SecretPlaces | undefined;
  /** It can get other programs while it runs. */
  readonly takesPlans?: boolean | undefined;
  /** Runs after the renewal of a guest from a template. Empty: none. */
  readonly renewCommand: string;
  readonly publishedPorts: readonly PublishedPort[];
  /** Names of the disks. In a machine's note, this list and the next change while the guest runs: do not keep them. */
  readonly disks: readonly string[];
  /** File of the image below the first disk. Undefined: the image has no disk. */
  readonly basePath: string | undefined;
  readonly tapName: string | undefined;
  /** The tap interface is attached to this bridge. */
  readonly bridge: string | undefined;
  /** Its tap interface is not on the host. */
  readonly isInPrivateNetwork: boolean;
  /** Its link is down when it starts. */
  readonly holdsNetwork?: boolean | undefined;
  /** It has egress, and the kernel blocks its connections to this host. */
  readonly isEgressGuarded: boolean;
  /** The private ranges that its egress reaches. */
  readonly egressRanges: readonly string[];
  /** The limits with which the guest started. */
  readonly groupLimits: GroupLimits;
  /** Data for creating a template. */
  readonly machine: InstanceMachine;
}

export interface InstanceMachine {
  readonly plan: QemuPlan;
  readonly saved: SavedMachine;
  /** The guest continues from a saved state, whose boot took this long. Undefined: it boots. */
  readonly replacedBootMs: number | undefined;
}

/** The guardian returns the note as the daemon gave it. */
export function noteOf({ metadata }: Pick<GuestReport, "metadata">): InstanceNote {
  return metadata as InstanceNote;
}
