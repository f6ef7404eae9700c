/**
 * A node that is down is one problem of the cluster, whatever follows from it. Each project that has something there
 * gets a problem of its own, which follows from that one, and names only its own VMs. Pure.
 *
 *   node_down of the cluster ◄── node_down of each project ◄── its lost VMs, missing copies, routes without a backend
 */
import { toleratedLosses } from "#model/cluster/consensus.ts";
import { hasStopped, isFencing, type Node } from "#model/cluster/node.ts";
import { judgeLostVm } from "#model/cluster/node-loss.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { qualifiedName } from "#model/project.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { Vm } from "#model/vm/vm.ts";
import { nodeIdsWithMember } from "#store/cache/node-members.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { countText, someNames } from "#view/counts.ts";
import { nodePath } from "#view/paths.ts";
import { isUnplaced } from "./absence.ts";
import { type Finding, grace, type Identity, NAMED, sentences, type Survey } from "./finding.ts";
import { OF_CLUSTER } from "./list-problems.ts";

interface LostNode {
  readonly node: Node;
  readonly kind: "node_down" | "daemon_silent";
  readonly sinceMs: number | undefined;
  readonly graceMs: number;
}

/** A replaced member is deleted, and has no status. */
type AffectedVm = Pick<Vm, "intent" | "placement"> & Partial<Vm>;

/** The leader records a loss a moment after it has begun to move VMs. */
const RECORDING_MS = 10_000;

/** By then, its VMs have started elsewhere, and the programs that use them have connected again. */
const FAILOVER_MS = 2 * 60_000;

const fates = {
  runs: (count: number) => `${countText(count, "VM runs", "VMs run")} on another node now`,
  replaced: (count: number) => `${countText(count, "member of a group is", "members of groups are")} replaced`,
  moves: (count: number) => `${countText(count, "VM starts", "VMs start")} on another node`,
  may_move: (count: number) => `${countText(count, "VM starts", "VMs start")} on another node if one has room`,
  lacks_room: (count: number) => `${countText(count, "VM finds", "VMs find")} no other node`,
  delayed: (count: number) => `${countText(count, "VM waits", "VMs wait")} for the end of the failover delay`,
  waits: (count: number) => `${countText(count, "VM waits", "VMs wait")} for the node`,
} as const;
type Fate = keyof typeof fates;

function listLostNodes(survey: Survey): readonly LostNode[] {
  const { view } = survey;
  return view
    .nodes()
    .filter((node) => !node.removed && !isAnswering(node))
    .map((node) => {
      const history = view.nodeHistories.get(node.id)?.value;
      const sinceMs = history?.alive === false ? history.events.find(({ kind }) => kind === "lost")?.timeMs : undefined;
      const isSilent =
        node.verdict === undefined
          ? survey.isOpen(identityOf({ node, kind: "daemon_silent" }, OF_CLUSTER))
          : node.verdict !== "dead" && !mayBeBooting(survey, node);
      return { node, kind: isSilent ? "daemon_silent" : "node_down", sinceMs, graceMs: graceOf(survey, node) };
    });
}

/** Its problem lasts until its daemon is back. Otherwise, each reboot would end one problem and begin another. */
function mayBeBooting(survey: Survey, node: Node): boolean {
  const isDown = survey.isOpen(identityOf({ node, kind: "node_down" }, OF_CLUSTER));
  return isDown && node.wasDead === true && node.verdict !== "abandoned";
}

function graceOf({ view, isRecovering }: Survey, node: Node): number {
  const isEmpty = (): boolean => [...view.vmIdsOnNode(node.id)].every((id) => !shouldRunOn(node, view.vm(id)));
  // An operator has drained it and shut it down, as for a reboot.
  if (node.cordoned && hasStopped(node) && isEmpty()) return grace.inProgressMs;
  // After a power cut, some machines boot more slowly than others.
  if (isRecovering && node.startTimeMs < (view.measuredTime?.gap?.startTimeMs ?? 0)) return 2 * grace.usualMs;
  // Without a verdict, it may only be that all daemons have just started.
  return node.verdict === "dead" ? grace.certainMs : grace.outageMs;
}

function shouldRunOn(node: Node, vm: Vm | undefined): boolean {
  return vm?.placement?.nodeId === node.id && vm.intent.desiredState === "running";
}

/**
 * Returns the findings with their causes, and those of the nodes.
 * @param moved the VMs whose last move was because of a lost node
 */
export function withLostNodes(survey: Survey, findings: readonly Finding[], moved: readonly Vm[]): readonly Finding[] {
  const lost = new Map(listLostNodes(survey).map((each) => [each.node.id, each]));
  if (lost.size === 0) return findings;
  const movedByNode = Map.groupBy(moved, ({ placement }) => placement?.move?.fromNodeId);
  const affected = new Map<LostNode, Set<string>>();
  const explained = findings.map((finding) => {
    const [cause] = (finding.nodeIds ?? []).flatMap((id) => lost.get(id ?? "") ?? []);
    if (cause === undefined) return finding;
    affected.getOrInsertComputed(cause, () => new Set()).add(finding.project);
    return { ...finding, causes: [identityOf(cause, finding.project), ...(finding.causes ?? [])] };
  });
  const ofNodes = lost.values().flatMap((each) => {
    const vms = vmsOf(survey.view, each, movedByNode.get(each.node.id) ?? []);
    const byProject = Map.groupBy(vms, ({ intent }) => intent.project);
    const withVms = each.kind === "node_down" ? byProject.keys() : [];
    // It lasts until the node is back, also if the project deletes its VMs there.
    const known = survey.projects.filter((project) => survey.isOpen(identityOf(each, project)));
    const projects = new Set([...withVms, ...(affected.get(each) ?? []), ...known]);
    projects.delete(OF_CLUSTER);
    const ofProjects = projects
      .values()
      .map((project) => ofProject(survey, each, project, byProject.get(project) ?? []));
    return [ofCluster(survey.view, each, vms), ...ofProjects];
  });
  return [...ofNodes, ...explained];
}

function identityOf({ node, kind }: Pick<LostNode, "node" | "kind">, project: string): Identity {
  return { kind, project, subject: { kind: "node", name: node.id } };
}

/** Returns the VMs that ran there when it was lost, and those of their replacements that find no node. */
function vmsOf(view: StoreView, { node, sinceMs = 0 }: LostNode, moved: readonly Vm[]): readonly AffectedVm[] {
  const isRecent = (timeMs: number | undefined): boolean => (timeMs ?? 0) >= sinceMs - RECORDING_MS;
  const present = [...view.vmIdsOnNode(node.id)].flatMap((id) => view.vm(id) ?? []);
  const deleted = [...view.trashedVms].flatMap(([id, { value: intent }]) => {
    const placement = view.placements.get(id)?.value;
    return placement?.nodeId === node.id ? { intent, placement } : [];
  });
  const wasRunning = ({ intent }: AffectedVm): boolean =>
    isBeingDeleted(intent)
      ? intent.owner?.mayOverlap === true && isRecent(intent.operations[0]?.timeMs)
      : intent.desiredState === "running";
  const replaced = [...present, ...deleted].filter((vm) => wasRunning(vm) && fateOf(node, vm) === "replaced");
  const unplaced = [...new Set(replaced.flatMap(({ intent }) => intent.owner?.id ?? []))]
    .flatMap((groupId) => view.vmsOwnedBy(groupId))
    .filter((vm) => isUnplaced(vm) && isRecent(vm.intent.createTimeMs) && !isBeingDeleted(vm.intent));
  const elsewhere = moved.filter(({ placement }) => isRecent(placement?.move?.timeMs));
  return [...present, ...deleted, ...elsewhere, ...unplaced].filter(wasRunning);
}

function fateOf(node: Node, vm: AffectedVm): Fate {
  const { placement, status } = vm;
  if (placement?.nodeId === undefined) return status?.state === "pending" ? "lacks_room" : "moves";
  if (placement.nodeId !== node.id) return status?.state === "running" ? "runs" : "moves";
  const { reason } = judgeLostVm(node, vm);
  if (reason === "replaced") return "replaced";
  if (reason === "failover_delayed") return "delayed";
  // It stays placed on the lost node until another one has room.
  if (reason === "node_lost" && placement.refusals.length > 0) return "lacks_room";
  return reason === "node_lost" || (reason === "node_not_fenced" && isFencing(node)) ? "may_move" : "waits";
}

/** Returns the trace of a VM's move, or else of a member's replacement. */
function traceIdOfResponse(view: StoreView, { node, sinceMs = 0 }: LostNode, vms: readonly AffectedVm[]) {
  const move = vms.map(({ placement }) => placement?.move).find((each) => each?.fromNodeId === node.id);
  if (move?.trace !== undefined) return move.trace.traceId;
  const replaced = vms.find(({ intent }) => intent.owner?.mayOverlap === true)?.intent;
  const [successor] = view
    .vmsOwnedBy(replaced?.owner?.id ?? "")
    .filter(({ intent, placement }) => placement?.nodeId !== node.id && intent.createTimeMs >= sinceMs - RECORDING_MS)
    .toSorted((left, right) => left.intent.createTimeMs - right.intent.createTimeMs);
  return successor?.intent.origin?.traceId;
}

function describeLoss(view: StoreView, lost: LostNode, vms: readonly AffectedVm[], nameOf: (vm: AffectedVm) => string) {
  const { node, kind, sinceMs, graceMs } = lost;
  const isOnlySilent = kind === "daemon_silent" && node.verdict !== "abandoned";
  const hasLeft = (vm: AffectedVm): boolean => vm.placement?.nodeId !== node.id || vm.status?.state === "lost";
  const byFate = Map.groupBy(isOnlySilent ? vms.filter(hasLeft) : vms, (vm) => fateOf(node, vm));
  const outcomes = Object.entries(fates).map(([fate, describe]) => {
    const names = byFate.get(fate as Fate)?.map(nameOf) ?? [];
    return names.length > 0 && `${describe(names.length)}: ${someNames(names.toSorted(), NAMED)}`;
  });
  const why =
    kind === "daemon_silent"
      ? "Its machine answers, but its daemon does not. Guests there may still run, but nobody can start, stop or watch them"
      : `It does not respond${node.verdict === "dead" ? ", and neither does its machine" : ""}`;
  return {
    title: kind === "daemon_silent" ? `The daemon of ${node.id} is down` : `${node.id} is down`,
    reason: why,
    outcomes: sentences(isOnlySilent && "The cluster waits for the daemon, and places no VM there", ...outcomes),
    // A warning that became a failure a moment later would make two messages.
    severity: "failure" as const,
    traceId: traceIdOfResponse(view, lost, vms),
    sinceMs,
    graceMs,
  };
}

function ofCluster(view: StoreView, lost: LostNode, vms: readonly AffectedVm[]): Finding {
  const { id } = lost.node;
  const { outcomes, reason, ...loss } = describeLoss(view, lost, vms, ({ intent }) => qualifiedName(intent));
  return {
    ...identityOf(lost, OF_CLUSTER),
    ...loss,
    reason: sentences(reason, describeQuorum(view, id)),
    response: outcomes || "No VM ran there, and none is placed there.",
    advice:
      lost.kind === "daemon_silent"
        ? "Run `systemctl status blixard` on that machine, and start the daemon again."
        : `Check its power and its network. \`blixard explain node ${id}\` shows what happened. If the machine is gone for good, run \`blixard node remove --force ${id}\`.`,
    path: nodePath(id),
  };
}

function describeQuorum(view: StoreView, nodeId: string): string | undefined {
  const servers = nodeIdsWithMember(view);
  if (!servers.includes(nodeId)) return undefined;
  const tolerated = toleratedLosses(servers.length, servers.filter((id) => isAnswering(view.node(id))).length);
  const rest = tolerated > 0 ? `the loss of ${countText(tolerated, "more server")}` : "no further loss";
  return `It is a server, and the cluster tolerates ${rest}`;
}

function ofProject({ view, nowMs }: Survey, lost: LostNode, project: string, vms: readonly AffectedVm[]): Finding {
  const isStranded = (vm: AffectedVm): boolean => ["waits", "delayed", "lacks_room"].includes(fateOf(lost.node, vm));
  const hasHadTime = lost.kind === "node_down" && nowMs - (lost.sinceMs ?? nowMs) >= FAILOVER_MS;
  const { outcomes, ...loss } = describeLoss(view, lost, vms, ({ intent }) => intent.name);
  return {
    ...identityOf(lost, project),
    ...loss,
    response: outcomes,
    advice: "An administrator of the cluster must bring the node back. `blixard vm list` shows the state of your VMs.",
    path: "/vms",
    causes: [identityOf(lost, OF_CLUSTER)],
    isContained: hasHadTime && !vms.some(isStranded),
  };
}
