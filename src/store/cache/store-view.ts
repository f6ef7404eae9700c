/** Interface for readers of the watch cache: all records, combined and indexed. */
import type { Problem, Silence } from "#gen/api/blixard/v1/problem_pb.ts";
import type { KindView, ObjectName } from "#kinds/kind.ts";
import type { NodeKeys, User } from "#model/access/access.ts";
import type { AuthorityState } from "#model/access/authority.ts";
import type { MemberReport, ServerPart } from "#model/cluster/consensus.ts";
import type { ImageManifest } from "#model/image/image.ts";
import type { Node, NodeAllocation, NodeRegistration, VmShare } from "#model/cluster/node.ts";
import type { NodeHistory } from "#model/cluster/node-history.ts";
import type { ServingHistory } from "#model/group/serving-history.ts";
import type { Judgement } from "#model/cluster/node-verdict.ts";
import type { SeenHeartbeat } from "#model/cluster/silence.ts";
import type { Holdings } from "#model/quota.ts";
import type { TraceRule } from "#model/telemetry/trace-rule.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm, VmAssignment, VmIntent, VmStatus } from "#model/vm/vm.ts";
import type { ReportedVmStatus } from "#wire/vm-status-codec.ts";
import type { Cluster, LeaseHolder, NodePolicy } from "../records/codecs.ts";
import type { NeighbourIndex } from "./neighbour-index.ts";
import type { ObjectReference } from "#gen/api/blixard/v1/object_pb.ts";
import type { MeasuredTime } from "#model/measured-time.ts";
import type { Versioned } from "../records/record-codec.ts";
import type { SortedItems } from "./sorted-set.ts";
import type { SpareImage } from "./spare-images.ts";
import type { StoredApply } from "../records/apply-record.ts";
import type { StoredStack } from "../records/stack-record.ts";

/** Changes of the cache name problems and silences as if they were objects of this kind. */
export const PROBLEMS = "problems";

export interface NodeHeartbeat {
  /** Revision of the record. It changes with every written heartbeat. */
  readonly revision: bigint;
  readonly leaseId: string | undefined;
  /** Undefined: the node only renews its lease. */
  readonly written: SeenHeartbeat | undefined;
}

export interface SeenMemberReport extends MemberReport {
  /** Monotonic time of this node. The report's own time is by the clock of another machine. */
  readonly seenMs: number;
}

/** A node has reported a VM for which it has no assignment. */
export type Orphan = VmStatus & { readonly nodeId: string };

export interface StoredIntent extends Versioned<VmIntent> {
  /** It orders VMs by their age, whatever the clocks of their servers showed. */
  readonly createRevision: bigint;
}

export interface Leader extends LeaseHolder {
  /** Identifies the term. */
  readonly createRevision: bigint;
}

/**
 * A view of the cache at its `revision`. It is live and free: read it synchronously, and get a new one after every
 * `await`. The values themselves never change.
 */
export interface StoreView extends KindView {
  readonly revision: bigint;
  readonly cluster: Cluster | undefined;
  /** A leader has saved this last. */
  readonly measuredTime: MeasuredTime | undefined;

  /** Revision of the object's last change. 0n for a built-in one that is not stored. Undefined: it does not exist. */
  objectRevision(object: ObjectName): bigint | undefined;
  /** No claim that the view has in this scope is newer. */
  claimRevision(scope: string): bigint;
  /** This cache has seen it give the claim up, and nobody has the claim now. */
  formerHolder(scope: string, value: string): ObjectReference | undefined;
  /** Paths (`pathOf`) of what the VM or object with this ID uses. */
  pathsUsedBy(id: string): ReadonlySet<string>;
  /** The keys are the IDs of groups and services. */
  readonly servingHistories: ReadonlyMap<string, Versioned<ServingHistory>>;
  /** Returns the groups and services whose history has the VM as a member. */
  historyIdsOf(vmId: string): ReadonlySet<string>;

  readonly intents: ReadonlyMap<string, StoredIntent>;
  readonly placements: ReadonlyMap<string, Versioned<VmPlacement>>;
  /** These VMs are deleted, but nodes still have something of them. They are not among the `intents`. */
  readonly trashedVms: ReadonlyMap<string, Versioned<VmIntent>>;
  /** IDs of VMs with a lifetime. */
  readonly expiringVmIds: ReadonlySet<string>;
  /** IDs of the groups and jobs that have VMs. They may be deleted. */
  ownerIds(): Iterable<string>;
  /** IDs of VMs whose new settings have yet to prove themselves. */
  readonly unprovedVmIds: ReadonlySet<string>;
  /** VMs without a node, oldest first. */
  readonly unplacedVms: SortedItems<StoredIntent>;
  /** Placed VMs by their labels. */
  readonly neighbours: Pick<NeighbourIndex, "of">;
  /**
   * Changes when a node changes, when a VM leaves one, when one begins or stops to move, or when a VM with labels, which
   * others may need next to them, comes to one. Then a VM may fit that did not fit before.
   */
  readonly roomRevision: number;
  /** IDs of VMs that have a node and were requested to run there, but do not run yet. */
  readonly startingVmIds: ReadonlySet<string>;
  /** IDs of VMs whose node reports that it cannot use their disks, or a part of them. */
  readonly vmIdsWithFailedDisks: ReadonlySet<string>;
  /** IDs of VMs that are placed on the node. */
  vmIdsOnNode(nodeId: string): ReadonlySet<string>;
  /** Intent and placement, with the status from the placement's node. */
  vm(vmId: string): Vm | undefined;
  /** Finds a VM of the project by ID, otherwise by name. Default: the default project. */
  findVm(nameOrId: string, project?: string): Vm | undefined;
  vms(): IteratorObject<Vm>;
  /** Sums up the resources of each project's VMs, whether they run or not. Projects without VMs are missing. */
  readonly vmUsage: ReadonlyMap<string, VmShare>;
  /** The sum of `keptBytesOfVm` in each project. */
  readonly vmKeptBytes: ReadonlyMap<string, number>;
  /** Returns how much a write of this value would add to the records of its project. */
  growthOfRecord(key: string, value: Uint8Array): Pick<Holdings, "objectCount" | "recordBytes">;

  assignment(nodeId: string, vmId: string): Versioned<VmAssignment> | undefined;
  /** These VMs are deleted, have no intent, are on several nodes, or have a disk set on which no guest runs. */
  readonly scatteredVmIds: ReadonlySet<string>;
  /** These VMs are deleted, or have a disk set that gets no more writes. A healthy copy does not count. */
  readonly vmIdsWithTrash: ReadonlySet<string>;
  assignmentsOf(nodeId: string): ReadonlyMap<string, Versioned<VmAssignment>>;
  status(nodeId: string, vmId: string): Versioned<ReportedVmStatus> | undefined;
  /** Returns whether the node has reported since the last request that the VM has left it. It may keep older disks. */
  hasRemoved(nodeId: string, vmId: string): boolean;
  /** Reports of VMs on nodes without an assignment. */
  orphans(): IteratorObject<Orphan>;
  /** Nodes with an assignment or a status of the VM. */
  nodeIdsHolding(vmId: string): readonly string[];

  readonly registrations: ReadonlyMap<string, Versioned<NodeRegistration>>;
  /** The monotonic time at which this server has seen each registration. It was stored before that. */
  readonly registeredMs: ReadonlyMap<string, number>;
  readonly nodeHistories: ReadonlyMap<string, Versioned<NodeHistory>>;
  readonly judgements: ReadonlyMap<string, Versioned<Judgement>>;
  /** This process has received each judgement at this monotonic time. */
  readonly judgedMs: ReadonlyMap<string, number>;
  readonly heartbeats: ReadonlyMap<string, NodeHeartbeat>;
  /** Includes liveness and policy. */
  node(nodeId: string): Node | undefined;
  nodes(): readonly Node[];
  /** Nodes that are lost, drained or removed, or whose drive is not well. Usually there are few. */
  nodesToLeave(): readonly Node[];
  /** `host:port` of all servers. */
  serverAddresses(): readonly string[];
  /** The servers that are behind NAT have these addresses for users. */
  publicServerAddresses(): readonly string[];
  /** Sum over all VMs placed there, in any state, because a VM keeps its resources until it is deleted. Includes older disks. */
  allocation(nodeId: string): NodeAllocation;

  /** The key is the qualified name. */
  readonly images: ReadonlyMap<string, Versioned<ImageManifest>>;
  /** The versions that newer ones have replaced, by `versionKey`. */
  readonly earlierImages: ReadonlyMap<string, Versioned<ImageManifest>>;
  /** The images of the VMs that may start on any node that meets their constraints. */
  spareImages(): Iterable<SpareImage>;
  /** IDs of VMs and objects that use the image. */
  imageUsers(qualifiedName: string): ReadonlySet<string>;

  /** Rules that have just ended may still be included. */
  readonly traceRules: ReadonlyMap<string, TraceRule>;

  readonly applies: ReadonlyMap<string, Versioned<StoredApply>>;
  /** The keys are the project, and then the last part of the record's key. `control/stacks/` reads them. */
  readonly stacks: ReadonlyMap<string, ReadonlyMap<string, Versioned<StoredStack>>>;

  /** Each time that a problem occurs has its own record. `control/problems/list-problems.ts` reads both tables. */
  readonly problems: ReadonlyMap<string, Versioned<Problem>>;
  readonly silences: ReadonlyMap<string, Versioned<Silence>>;

  readonly users: ReadonlyMap<string, User>;
  readonly nodeKeys: ReadonlyMap<string, NodeKeys>;
  /** Their private keys are left out. */
  readonly authorities: AuthorityState;
  /** A revision since which `users`, `nodeKeys` and `authorities` have not changed. It stays the same until they do. */
  readonly accessRevision: bigint;
  policy(nodeId: string): NodePolicy | undefined;
  readonly serverParts: ReadonlyMap<string, Versioned<ServerPart>>;
  /** Former members are included. */
  readonly memberReports: ReadonlyMap<string, SeenMemberReport>;

  leader(role: string): Leader | undefined;
}

/** Changes since a subscriber's last read. */
export interface StoreChange {
  readonly revision: bigint;
  /** Everything may have changed: the first change, after a new listing, or if there were too many changes. */
  readonly everything: boolean;
  /** VMs whose intent, placement, assignment or status was changed or deleted. */
  readonly vmIds: ReadonlySet<string>;
  /** Nodes whose registration, policy or liveness was changed or deleted. */
  readonly nodeIds: ReadonlySet<string>;
  readonly images: ReadonlySet<string>;
  /** IDs of changed and deleted objects, by the name of their kind. */
  readonly objectIds: ReadonlyMap<string, ReadonlySet<string>>;
  readonly traceRules: boolean;
  /** Users, their roles, the keys of nodes, or the certificate authorities. */
  readonly access: boolean;
}
