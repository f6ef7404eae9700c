/** Declares the scheduler's view of nodes, and of the VMs that wait for one. */
import type { NetworkNeeds } from "#model/cluster/network-support.ts";
import type { Node, NodeResources } from "#model/cluster/node.ts";
import type { Processor } from "#model/cluster/processor.ts";
import type { VmOwner, VmSpec } from "#model/vm/vm.ts";
import type { PublishedPort } from "#model/vm/vm-network.ts";

/** Maximum number of stopped VMs to name in a refusal. */
export const MAXIMUM_NAMED_VMS = 3;

export interface SchedulableNode extends Pick<Node, "tunnel" | "noTunnelReason" | "driveFault"> {
  readonly id: string;
  readonly capacity: NodeResources;
  readonly allocated: NodeResources;
  /** The part of `allocated` that stopped VMs hold. */
  readonly stopped: StoppedVms;
  readonly vmCount: number;
  readonly alive: boolean;
  readonly cordoned: boolean;
  readonly labels: Readonly<Record<string, string>>;
  /** Empty: any. */
  readonly hostAddresses: readonly string[];
  /** Absent: none. */
  readonly ownPorts?: Node["ownPorts"];
  /** Absent: unknown. */
  readonly processor?: Processor | undefined;
}

export interface StoppedVms extends NodeResources {
  readonly vmCount: number;
  /** At most `MAXIMUM_NAMED_VMS`, and only those of the project, whose users read the refusal. */
  vmNames(project: string): readonly string[];
}

export interface PendingVm {
  readonly vmId: string;
  readonly project: string;
  readonly vmName: string;
  readonly owner?: VmOwner | undefined;
  /** Ports with a fixed number. */
  readonly ports: readonly PublishedPort[];
  readonly vcpus: number;
  readonly memoryBytes: number;
  readonly diskBytes: number;
  readonly createTimeMs: number;
  readonly rules: PlacementRules;
  /** Addresses of single machines at which it publishes ports. */
  readonly addresses: readonly string[];
  /** It runs in the guest of this VM, which has no node if that is undefined. */
  readonly outerVm?: { readonly name: string; readonly nodeId: string | undefined } | undefined;
  /** The processor that its user has named. */
  readonly cpu?: string;
  /** Its private network. */
  readonly network?: NetworkNeeds | undefined;
  /** Nodes that still have to delete their earlier copy of this VM. */
  readonly leavingNodeIds: readonly string[];
  /** Those of them that wait for a user, because its guest has run on found disks there. */
  readonly foundNodeIds?: readonly string[];
  /** Nodes that have its volumes or disks. If it fits there, less data has to be copied. */
  readonly preferredNodeIds?: readonly string[] | undefined;
  /** Node that has a copy of its disks, and has reserved what the VM needs. */
  readonly reservedNodeId?: string | undefined;
}

/** Constraints on the node and its other VMs. */
export type PlacementRules = Pick<VmSpec, "placement" | "constraints" | "affinity" | "antiAffinity" | "labels">;
