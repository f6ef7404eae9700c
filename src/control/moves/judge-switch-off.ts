/**
 * Decides whether the machine of a drained node can be switched off, and says what is in the way. Pure.
 *
 * It can if no guest runs there, no guest elsewhere writes to a disk copy there, another server has its images, the
 * clients of its floating addresses have left, and the other servers have a majority.
 * Servers that are drained too count as switched off, because somebody may have been told that they can be.
 *
 * To know whether the node will lose its vote, it runs the leader's own plan ahead, so the two cannot disagree.
 */
import type { Job } from "#gen/api/blixard/v1/job_pb.ts";
import { formatDuration } from "#base/quantity.ts";
import { jobKind, timeLimitMsOf } from "#kinds/declared/job/job.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { CLOCK_TOLERANCE_MS, isInFuture } from "#base/clock.ts";
import { quorumOf } from "#model/cluster/consensus.ts";
import { isFencing, hasStopped, type Node } from "#model/cluster/node.ts";
import { listFirst } from "#model/names.ts";
import type { AddressDrain } from "#model/network/network.ts";
import { currentDiskCopy, isInDoubt, nextDiskCopyOf } from "#disks/rules/disk-copy.ts";
import { olderDisksOf } from "#disks/rules/vm-disk-sets.ts";
import { isEnding } from "#model/vm/vm-intent.ts";
import type { VmDiskCopy } from "#model/vm/vm-placement.ts";
import { effectiveSpecOf } from "#disks/rules/vm-volumes.ts";
import type { Vm } from "#model/vm/vm.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import { mayHaveMachine } from "#model/vm/vm-transitions.ts";
import { allImageVersions } from "#model/image/image-versions.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { forecastMembers, type VoterMember } from "../cluster/plan-voters.ts";
import { voterNodesOf } from "../cluster/voter-nodes.ts";
import { judgeFloatingAddress } from "./judge-floating-addresses.ts";
import { MIGRATION_ATTEMPTS, type RemainingVm } from "./plan-drain.ts";
import { completeFilesOf, dataOf, incomingFilesOf, volumesOn } from "#kinds/declared/volume.ts";
import { drainTimeOf } from "./plan-migration.ts";

export interface Obstacle {
  readonly reason:
    | "not_drained"
    | "node_lost"
    | "node_silent"
    | "vm_leaving"
    | "no_room"
    | "migration_failed"
    | "guest_running"
    | "job_running"
    | "saved_memory"
    | "disk_copy"
    | "image_copy"
    | "floating_address"
    | "log_copy"
    | "store_unavailable"
    | "server_replacement"
    | "quorum";
  readonly message: string;
  /** Suggests a fix. It is absent if the operator only needs to wait. */
  readonly hint?: string;
  /** It can end without the operator. */
  readonly temporary: boolean;
}

export interface SwitchOff {
  readonly safe: boolean;
  /** Those that need the operator come first. At most 50. */
  readonly obstacles: readonly Obstacle[];
  /** Each names something that the cluster lacks while the machine is off. There are at most 50. */
  readonly warnings: readonly string[];
}

export interface SwitchOffMember {
  readonly memberId: string;
  readonly nodeId: string | undefined;
  readonly learner: boolean;
  readonly healthy: boolean;
}

/** The caller supplies these facts, because the store's view does not have them. */
export interface SwitchOffFacts {
  readonly nowMs: number;
  /** `explainDrain` returns this list. */
  readonly remaining: readonly RemainingVm[];
  /** The node has just answered. Its lease outlives its machine by seconds. */
  readonly answers: boolean;
  /** Members of the consensus, none for an external store. Undefined: the store does not answer. */
  readonly members: readonly SwitchOffMember[] | undefined;
  /** Digests of the images on the node, and on each of `stayingServers`. Undefined: it has no address for its API. */
  readonly images: { readonly here: Digests; readonly onServers: readonly Digests[] };
  readonly addresses: readonly AddressDrain[];
  /** The node still has to hand over the logs of this many VMs that have left it. */
  readonly unsentLogCount: number;
}

type Digests = readonly string[] | undefined;

/** A string is a warning. */
type Finding = Obstacle | string;

const MAXIMUM_FINDINGS = 50;
const MAXIMUM_NAMES = 10;

export function judgeSwitchOff(view: StoreView, node: Node, facts: SwitchOffFacts): SwitchOff {
  const findings = findAll(view, node, facts);
  const obstacles = findings
    .filter((finding) => typeof finding !== "string")
    .toSorted((left, right) => Number(left.temporary) - Number(right.temporary));
  return {
    safe: obstacles.length === 0,
    obstacles: obstacles.slice(0, MAXIMUM_FINDINGS),
    warnings: findings.filter((finding) => typeof finding === "string").slice(0, MAXIMUM_FINDINGS),
  };
}

/** The other servers, unless they are lost or drained. */
export function stayingServers(view: Pick<StoreView, "nodes">, nodeId: string): readonly Node[] {
  return view.nodes().filter(({ id, server, alive, draining }) => id !== nodeId && server && alive && !draining);
}

function findAll(view: StoreView, node: Node, facts: SwitchOffFacts): readonly Finding[] {
  const { remaining, answers, members } = facts;
  const { id } = node;
  const voters = members?.filter(({ learner }) => !learner) ?? [];
  const hasQuorum = voters.length === 0 || voters.filter(({ healthy }) => healthy).length >= quorumOf(voters.length);
  // The view may be old then.
  if (members === undefined || !hasQuorum) {
    const hint = "`blixard cluster status` shows which servers are missing.";
    return [temporary("store_unavailable", "no majority of the servers answers", hint)];
  }
  if (!node.draining) {
    const message = `${id} is not being drained: \`blixard node uncordon\` ends a drain`;
    return [lasting("not_drained", message, `\`blixard explain node ${id}\` shows who has changed the node.`)];
  }
  if (!node.alive) {
    const message = `${id} is lost, so the cluster cannot tell whether guests still run there`;
    const hint = `\`blixard explain node ${id}\` shows what happened to its VMs. If the machine should be on, start it and repeat the drain.`;
    return [lasting("node_lost", message, hint)];
  }
  if (!answers || hasStopped(node)) return [temporary("node_silent", `${id} does not answer`)];
  // Another server may have noted the time, and its clock may be far ahead.
  const ageMs = Math.abs(facts.nowMs - drainTimeOf(view, id));
  const hasOtherNode = view.nodes().some(({ alive, draining }) => alive && !draining);
  return [
    ...findInVms(view, node, remaining),
    ...findOtherGuests(view, id),
    ...findInDiskCopies(view, id, facts.nowMs),
    ...findInOlderDisks(view, id),
    ...findInVolumes(view, id),
    ...findInImages(view, id, facts.images),
    ...facts.addresses.flatMap((drain) => judgeFloatingAddress(drain, ageMs, hasOtherNode) ?? []),
    ...findInLogs(id, facts.unsentLogCount),
    ...(members.length === 0 ? findAgentsWithoutServer(view, node) : findInConsensus(view, id, members)),
  ];
}

// --- VMs

function findInVms(view: StoreView, node: Node, remaining: readonly RemainingVm[]): readonly Finding[] {
  const resting: string[] = [];
  const obstacles = remaining.flatMap((left) => {
    const vm = view.vm(left.id);
    const obstacle = vm === undefined ? undefined : judgeVm(view, vm, left, node);
    if (obstacle === undefined) resting.push(left.name);
    return obstacle ?? [];
  });
  if (resting.length === 0) return obstacles;
  return [...obstacles, `VMs that do not run stay on ${node.id}: ${listFirst(resting, MAXIMUM_NAMES)}`];
}

function judgeVm(view: StoreView, vm: Vm, left: RemainingVm, node: Node): Obstacle | undefined {
  const { name, stays, refusals, failure, failedAttempts } = left;
  const { intent, status } = vm;
  const stop = `shut it down with \`blixard vm stop ${name}\``;
  if (!stays && refusals.length === 0) {
    if (failure === "") return temporary("vm_leaving", `${name} is leaving ${node.id}`);
    const next = failedAttempts < MIGRATION_ATTEMPTS ? "The drain tries again" : "It is stopped, and starts elsewhere";
    const attempt = `attempt ${failedAttempts} of ${MIGRATION_ATTEMPTS}`;
    return temporary("migration_failed", `${name} could not move while it ran (${attempt}): ${failure}. ${next}`);
  }
  if (isAtRest(vm)) {
    if (!status.hasSavedMemory || effectiveSpecOf(vm).onNodeLoss === "hold" || !isFencing(node)) return undefined;
    const message = `${name} is suspended, and would lose its saved memory when the cluster moves it off the lost node`;
    const hint = `Let it move with \`blixard vm resume ${name}\`, or give up its memory with \`blixard vm restart ${name}\`.`;
    return lasting("saved_memory", message, hint);
  }
  if (intent.desiredState === "stopped" || intent.desiredState === "deleted") {
    return temporary("guest_running", `${name} is still stopping`);
  }
  const job = intent.owner && view.objectById(jobKind, intent.owner.id);
  if (job !== undefined) return waitForRun(job, failure || refusals.join("; ") || `it is ${status.state}`);
  const stopOrSuspend = `${stop}, or save its memory with \`blixard vm suspend ${name}\``;
  if (view.registrations.size === 1)
    return lasting("guest_running", `${name} runs on the only node`, `First ${stopOrSuspend}.`);
  if (!stays) {
    const hint = `Make room on another node, or ${stop}.`;
    return temporary("no_room", `${name} cannot move yet: ${refusals.join("; ")}`, hint);
  }
  if (intent.desiredState === "paused" || status.state === "paused") {
    const hint = `It moves when it runs again (\`blixard vm resume ${name}\`). Otherwise, ${stop}.`;
    return lasting("guest_running", `${name} is paused, and its memory is on ${node.id}`, hint);
  }
  if (status.nextRestartTimeMs !== undefined) {
    return lasting("guest_running", `${name} keeps restarting on ${node.id}: ${status.message}`, `First ${stop}.`);
  }
  if (failure === "") return temporary("vm_leaving", `${name} is ${status.state}, and moves when it runs`);
  const hint = `Remove the cause and repeat the drain, or ${stopOrSuspend}.`;
  return lasting("migration_failed", `${name} still runs on ${node.id}, because it could not move: ${failure}`, hint);
}

function waitForRun({ metadata: { name }, spec }: ObjectOf<Job>, why: string): Obstacle {
  const limit = formatDuration(timeLimitMsOf(spec));
  const message = `the drain waits for the run of job ${name}, whose time limit is ${limit}. It cannot move: ${why}`;
  return temporary("job_running", message, `To end the run now, use \`blixard job cancel ${name}\`.`);
}

/** It has no guest, and its node will not start one. */
function isAtRest({ intent, status }: Vm): boolean {
  const isDown = status.state === "stopped" || status.state === "failed";
  return isDown && status.nextRestartTimeMs === undefined && status.observedGeneration >= intent.generation;
}

/** Guests of VMs that are not placed on the node: they arrive, have just left, or are orphans. */
function findOtherGuests(view: StoreView, nodeId: string): readonly Finding[] {
  const placed = view.vmIdsOnNode(nodeId);
  const moving = view
    .assignmentsOf(nodeId)
    .values()
    .flatMap(({ value: { vmId, vmName, role } }) => {
      if (placed.has(vmId)) return [];
      if (currentMigration(view.placements.get(vmId)?.value)?.toNodeId === nodeId) {
        return [temporary("vm_leaving", `${vmName} is still moving to ${nodeId}`)];
      }
      const status = view.status(nodeId, vmId)?.value;
      // The node hands the VM's log over before it reports that the VM is removed.
      const isLeaving = status?.removed === false && (mayHaveMachine(status.state) || role === "former");
      return isLeaving ? [temporary("vm_leaving", `${vmName} is leaving ${nodeId}`)] : [];
    });
  const orphans = view
    .orphans()
    .filter((status) => status.nodeId === nodeId && mayHaveMachine(status.state))
    .map(({ vmId, orphan }) => {
      const message = `the guest of the orphan ${orphan?.description?.vmName ?? vmId} runs on ${nodeId}`;
      return lasting(
        "guest_running",
        message,
        "Restore it with `blixard trash restore`, so that the drain can move it.",
      );
    });
  return [...moving, ...orphans];
}

// --- Disk copies

/** A new copy does not say which one it replaces, so all count that have changed during the drain. */
function findInDiskCopies(view: StoreView, nodeId: string, nowMs: number): readonly Finding[] {
  const events = view.policy(nodeId)?.events ?? [];
  const end = events.findIndex(({ change }) => change === "uncordon");
  const first = events.slice(0, end < 0 ? undefined : end).findLast(({ change }) => change === "drain");
  // Different servers record the times of a drain and of a disk copy.
  const sinceMs = first === undefined || isInFuture(first.timeMs, nowMs) ? 0 : first.timeMs - CLOCK_TOLERANCE_MS;
  const findings: Finding[] = [];
  for (const [vmId, { value: placement }] of view.placements) {
    const { diskCopy } = placement;
    if (diskCopy === undefined || placement.nodeId === nodeId) continue;
    const isHere = diskCopy.toNodeId === nodeId || nextDiskCopyOf(placement)?.toNodeId === nodeId;
    const vm = diskCopy.timeMs >= sinceMs || isHere ? view.vm(vmId) : undefined;
    const finding = vm === undefined ? undefined : judgeDiskCopy(vm, diskCopy, nodeId);
    if (finding !== undefined) findings.push(finding);
  }
  return findings;
}

function judgeDiskCopy({ intent, placement, status }: Vm, last: VmDiskCopy, nodeId: string): Finding | undefined {
  const { name } = intent;
  if (isEnding({ intent, placement })) return undefined;
  const current = currentDiskCopy(placement);
  const next = placement?.nextDiskCopy;
  const writes = `${name} still writes to its disk copy on ${nodeId}`;
  if (nextDiskCopyOf(placement)?.toNodeId === nodeId) return temporary("disk_copy", writes);
  if (current?.toNodeId === nodeId) {
    if (["stopped", "failed", "paused"].includes(status.state)) {
      return `${name} does not run, so its disk copy on ${nodeId} is replaced only when it runs again`;
    }
    const progress = next?.state === "ended" ? `has ended: ${next.reason}` : "is not complete yet";
    const detail = next === undefined ? "" : `; the next one on ${next.toNodeId} ${progress}`;
    if (status.state !== "lost") return temporary("disk_copy", `${writes}${detail}`);
    const message = `${current.fromNodeId} is lost, so the only reachable copy of the disks of ${name} is on ${nodeId}`;
    return lasting(
      "disk_copy",
      message,
      `Start ${current.fromNodeId}, or end the drain, so that the VM can start here.`,
    );
  }
  if (current?.state === "complete")
    return isInDoubt(current)
      ? `${name} has no good second copy of its disks: a scrub has found differences`
      : undefined;
  const isRunning = ["running", "migrating", "scheduled"].includes(status.state);
  if (current !== undefined) {
    const message = `the new disk copy of ${name} on ${current.toNodeId} is not complete yet`;
    return isRunning ? temporary("disk_copy", message) : undefined;
  }
  if (last.toNodeId === "") return `${name} has no second copy of its disks: ${last.reason}`;
  if (last.fromNodeId !== nodeId && last.toNodeId !== nodeId) return undefined;
  return isRunning ? temporary("disk_copy", `${name} gets a new copy of its disks`) : undefined;
}

/** Detached ones. The leader copies them to other nodes, if there are any. */
function findInVolumes(view: StoreView, nodeId: string): readonly Finding[] {
  return [...volumesOn(view, nodeId)].map((volume) => {
    const data = dataOf(volume);
    const name = `${data.deletion === undefined ? "" : "deleted "}volume ${data.deletion?.name ?? volume.metadata.name}`;
    const [wanted] = incomingFilesOf(data);
    if (wanted !== undefined) return temporary("disk_copy", `${name} is being copied to ${wanted.nodeId}`);
    return completeFilesOf(data).length > 1
      ? `${name} has only one other copy`
      : `${name} is only on ${nodeId}, and no VM can use it until the node is back`;
  });
}

/** They survive a switch-off, but the machine must not be given away. */
function findInOlderDisks(view: StoreView, nodeId: string): readonly Finding[] {
  return [...view.assignmentsOf(nodeId).keys()].flatMap((vmId) => {
    const vm = view.vm(vmId);
    if (vm === undefined || !olderDisksOf(vm.placement).some((older) => older.nodeId === nodeId)) return [];
    const { intent, status } = vm;
    if (status.state === "running" || intent.desiredState === "deleted") return [];
    return `${intent.name} is ${status.state}, and its older disks on ${nodeId} may be the only good ones`;
  });
}

// --- Images

/** A new server copies the images only after it has got its vote, and a new image is on one server at first. */
function findInLogs(nodeId: string, count: number): readonly Finding[] {
  if (count === 0) return [];
  const message = `${nodeId} still sends the logs of ${count === 1 ? "1 VM" : `${count} VMs`} to other nodes`;
  return [temporary("log_copy", message, `If this lasts, the log of ${nodeId} says why.`)];
}

function findInImages(view: StoreView, nodeId: string, images: SwitchOffFacts["images"]): readonly Finding[] {
  const { here, onServers } = images;
  if (onServers.length === 0 || onServers.includes(undefined)) return [];
  const onlyHere = new Set(here).difference(new Set(onServers.flat()));
  const names = allImageVersions(view).flatMap(({ digest, name }) => (onlyHere.has(digest) ? [name] : []));
  if (names.length === 0) return [];
  const message = `no other server has a copy of these images yet: ${listFirst(names, MAXIMUM_NAMES)}`;
  return [temporary("image_copy", message, "If this lasts, the logs of the other servers say why.")];
}

// --- Consensus

/** With an external store, no node takes the place of a server. Agents without one end their guests. */
function findAgentsWithoutServer(view: StoreView, { id, server }: Node): readonly Finding[] {
  if (!server || stayingServers(view, id).length > 0) return [];
  if (!view.nodes().some((other) => other.alive && !other.server)) return [];
  const hint =
    "Start another node with `[store] endpoints`. To switch off the whole cluster, begin with the other nodes.";
  return [lasting("quorum", `${id} is the only server, and the other nodes reach the store through it`, hint)];
}

function findInConsensus(view: StoreView, nodeId: string, known: readonly SwitchOffMember[]): readonly Finding[] {
  if (!known.some((member) => member.nodeId === nodeId)) return [];
  const members = known.map(toVoterMember);
  const later = forecastMembers({ nodes: voterNodesOf(view), members });
  const added = later.filter(
    ({ id, learner }) => !learner && !known.some((one) => one.memberId === id && !one.learner),
  );
  const isLeaving = !later.some((member) => member.nodeId === nodeId);
  if (isLeaving || added.length > 0) {
    const message = `${nodeId} still votes in the consensus, and ${isLeaving ? "is being replaced" : "the voters change"}`;
    return [temporary("server_replacement", message)];
  }
  const voters = members.filter(({ learner }) => !learner);
  const others = voters.filter((voter) => voter.nodeId !== nodeId);
  const missing = others.flatMap((voter) => whyMissing(view.node(voter.nodeId ?? ""), voter) ?? []);
  const margin = others.length - missing.length - quorumOf(voters.length);
  if (margin > 0) return [];
  if (margin === 0)
    return [`${nodeId} stays a server: while it is off, the cluster tolerates no further loss of a server`];
  if (others.length === 0) return [judgeOnlyServer(view, nodeId)];
  const why = missing.map(({ message }) => message).join(", ");
  return [
    {
      reason: "quorum",
      message: `without ${nodeId}, the servers would have no majority: ${why}`,
      hint: missing.flatMap(({ hint }) => hint ?? []).join(" "),
      temporary: margin + missing.filter(({ hint }) => hint === undefined).length >= 0,
    },
  ];
}

/** Without a hint, it is expected back. */
function whyMissing(node: Node | undefined, voter: VoterMember): Pick<Obstacle, "message" | "hint"> | undefined {
  const name = voter.nodeId ?? `member ${voter.id}`;
  const isReachable = voter.unreachableForMs === undefined;
  if (!isReachable && node?.alive !== true) return { message: `${name} is down`, hint: `Start ${name} first.` };
  if (node?.draining === true) {
    const hint = `End the other drain with \`blixard node uncordon ${name}\`, or add a node to the cluster.`;
    return { message: `${name} is drained too`, hint };
  }
  return isReachable ? undefined : { message: `the member of ${name} does not answer` };
}

function judgeOnlyServer(view: StoreView, nodeId: string): Finding {
  if (!view.nodes().some(({ id, alive }) => alive && id !== nodeId)) {
    return `${nodeId} is the only server: while it is off, the cluster does not answer`;
  }
  const message = `${nodeId} is the only server, and no other node can take its place`;
  const hint =
    "A node can if it is not cordoned, drained or removed by `blixard cluster remove`. To switch off the whole cluster, begin with the other nodes.";
  return lasting("quorum", message, hint);
}

function toVoterMember({ memberId: id, nodeId, learner, healthy }: SwitchOffMember): VoterMember {
  return { id, nodeId, learner, started: true, unreachableForMs: healthy ? undefined : 0, ageMs: 0, own: false };
}

function temporary(reason: Obstacle["reason"], message: string, hint?: string): Obstacle {
  return { reason, message, ...(hint === undefined ? {} : { hint }), temporary: true };
}

function lasting(reason: Obstacle["reason"], message: string, hint: string): Obstacle {
  return { reason, message, hint, temporary: false };
}
