/** Formats a node's texts for the terminal and the browser. */
import type { Duration } from "@bufbuild/protobuf/wkt";
import type { GetClusterStatusResponse } from "#gen/api/blixard/v1/cluster_pb.ts";
import {
  type FailingTask,
  type GetNodeResponse,
  type Node,
  NodeState,
  type ProcessorModel,
  type SwitchOff,
  type SwitchOffObstacle,
} from "#gen/api/blixard/v1/node_pb.ts";
import { WRONG_CLOCK_MS } from "#model/cluster/node-link.ts";
import { approximateSize } from "#base/quantity.ts";
import { countText } from "./counts.ts";
import { enumText } from "./enum-text.ts";
import { labelsText } from "./labels-text.ts";
import type { Property } from "./property.ts";
import { ageText, shortDuration, timestampMs } from "./time.ts";
import { runtimeText } from "./kernel-texts.ts";

export function isUp({ state }: Node): boolean {
  return state === NodeState.READY;
}

export function healthOf(node: Node): "good" | "limited" | "lost" {
  if (node.state === NodeState.DOWN) return "lost";
  const hasGoodDrive = !node.hasFullDisk && node.driveFault === undefined;
  return isUp(node) && node.schedulable && !node.lacksKvm && hasGoodDrive ? "good" : "limited";
}

/** Explains why the node is down, or else why it runs guests as it does. */
export function whyInState(node: Node): string {
  const etcd = node.etcdProblem && `it cannot become a server: ${node.etcdProblem}`;
  const disk = node.hasFullDisk ? "the disk of its data directory is full" : driveText(node);
  if (isUp(node))
    return [disk, etcd, node.acceleratorReason, node.missingLimits].filter((text) => text !== "").join("; ");
  if (node.state === NodeState.STOPPED) return "its daemon was stopped, and is expected back within a minute";
  if (node.state === NodeState.JOINING) return "it has used its token, but its daemon has never registered";
  if (node.isDaemonSilent && !node.removed)
    return "its machine answers, so its guests probably run; check `systemctl status blixard` there";
  return node.removed ? "" : `it does not respond; see \`blixard explain node ${node.id}\``;
}

function driveText({ driveFault }: Node): string {
  if (driveFault === undefined) return "";
  return `its drive is ${driveFault.kind} (${driveFault.message}), so it gets no new disks`;
}

export function runsUnder({ driver, accelerator, lacksKvm }: Node): string {
  return `${driver} ${accelerator}${lacksKvm ? ", KVM does not work" : ""}`.trim();
}

export function nodeState(node: Node): string {
  const word = node.isDaemonSilent ? "daemon down" : enumText(NodeState, node.state) || "unknown";
  const drive = node.driveFault === undefined ? "" : `, drive ${node.driveFault.kind}`;
  const state = `${word}${node.hasFullDisk ? ", disk full" : drive}`;
  if (node.removed) return `${state}, removed`;
  if (node.draining) return `${state}, draining`;
  return node.schedulable || node.state === NodeState.JOINING ? state : `${state}, cordoned`;
}

export function roundTripText({ roundTripTime }: Node): string {
  return roundTripTime === undefined ? "" : shortDuration(milliseconds(roundTripTime));
}

export function clockText({ clockOffset }: Node): string {
  if (clockOffset === undefined) return "";
  const offsetMs = milliseconds(clockOffset);
  return `${offsetMs < 0 ? "-" : "+"}${shortDuration(Math.abs(offsetMs))}`;
}

/** The result has fractions, because nodes in one LAN are less than a millisecond apart. */
function milliseconds(duration: Duration | undefined): number {
  return timestampMs(duration) ?? 0;
}

export function heldByStopped({ stoppedVmCount, allocatedToStopped: held }: Node): string {
  if (stoppedVmCount === 0 || held === undefined) return "";
  const disk = held.diskBytes === 0n ? "" : `, ${approximateSize(held.diskBytes)} of disk`;
  return `${stoppedVmCount}: ${held.vcpus} vCPUs, ${approximateSize(held.memoryBytes)}${disk}`;
}

/** Says how much is allocated, and how much there is: `2/8`. */
export function share({ allocated, capacity }: Node, resource: "vcpus" | "memoryBytes" | "diskBytes"): string {
  const format = resource === "vcpus" ? String : approximateSize;
  return `${format(allocated?.[resource] ?? 0)}/${format(capacity?.[resource] ?? 0)}`;
}

export function hasWrongClock({ clockOffset }: Node): boolean {
  return Math.abs(milliseconds(clockOffset)) >= WRONG_CLOCK_MS;
}

/** `leader`, `server` or `agent`, and what is wrong with a server. */
export function nodeRole({ id, server }: Node, { leaderNodeId, members }: GetClusterStatusResponse): string {
  const member = members.find(({ nodeId }) => nodeId === id);
  if (member === undefined) return id === leaderNodeId ? "leader" : server ? "server" : "agent";
  if (!member.healthy) return "server, not healthy";
  return id === leaderNodeId ? "leader" : member.learner ? "server, joining" : "server";
}

export function switchOffTitle(nodeId: string, { safe, obstacles }: SwitchOff): string {
  if (safe) return `${nodeId} can be switched off`;
  return `${nodeId} cannot be switched off${obstacles.every(({ temporary }) => temporary) ? " yet" : ""}`;
}

export function obstacleText({ message, hint }: SwitchOffObstacle): string {
  return hint === "" ? message : `${message}. ${hint}`;
}

/** Lists the obstacles, then what the cluster lacks while the machine is off. */
export function switchOffDetails({ obstacles, warnings }: SwitchOff): readonly string[] {
  return [...obstacles.map(obstacleText), ...warnings];
}

function reservedText({ reservedVmCount }: Node): string {
  return reservedVmCount === 0 ? "" : `${countText(reservedVmCount, "VM")} with a disk copy here, or on the way here`;
}

/** What `node get` and the node's page show. Some values are empty. */
export function nodeProperties(
  { node, failingTasks, tasksUnknown }: GetNodeResponse,
  nowMs: number,
): readonly Property[] {
  if (node === undefined) return [];
  return [
    ["Node", node.id],
    ["State", nodeState(node)],
    ["Role", node.server ? "server" : node.neverServer ? "agent, never a server" : "agent"],
    ["Runs under", runsUnder(node)],
    ["Why", whyInState(node)],
    ["Hypervisor", node.hypervisorVersion],
    ["Guest kernel", node.guestRuntime?.kernel ?? ""],
    ["Guest runtime", runtimeText(node.guestRuntime)],
    ["Processor", node.processor?.vendor ?? ""],
    ["VMs", String(node.vmCount)],
    ["Keeps room for", reservedText(node)],
    ["vCPUs", share(node, "vcpus")],
    ["Memory", share(node, "memoryBytes")],
    ["Disk", share(node, "diskBytes")],
    ["Labels", labelsText(node.labels)],
    ["Version", node.version],
    ["Up", isUp(node) ? ageText(node.startTime, nowMs) : ""],
    ["Failing tasks", tasksUnknown ? "unknown, because the node does not answer" : String(failingTasks.length)],
  ];
}

/** The processor models that the node can give to guests, the best first. */
export function usableModels(node: Node | undefined): readonly ProcessorModel[] {
  return node?.processor?.models.filter(({ missing }) => missing.length === 0) ?? [];
}

export function taskErrorText({ errorCode, error }: FailingTask): string {
  return error === "" ? errorCode : `${errorCode}: ${error}`;
}

export function nextAttemptText({ retryTime }: FailingTask, nowMs: number): string {
  const retryTimeMs = timestampMs(retryTime);
  if (retryTimeMs === undefined) return "none";
  return retryTimeMs <= nowMs ? "now" : `in ${shortDuration(retryTimeMs - nowMs)}`;
}
