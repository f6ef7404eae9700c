/** Finds the problems that only the nodes know, in their last checks of themselves. A node is not trusted. Pure. */
import type { CheckNodeResponse } from "#gen/api/blixard/node/v1/problem_pb.ts";
import type { Problem } from "#gen/api/blixard/v1/problem_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { networkKind } from "#kinds/declared/network/network.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { userOf, volumeKind } from "#kinds/declared/volume.ts";
import type { Node } from "#model/cluster/node.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { freeBytesOf, isFull as isSpaceFull, isShortOfInodes } from "#model/file-space.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { countText, someNames } from "#view/counts.ts";
import { freeInodesText, vmSpaceWarnings } from "#view/file-system-texts.ts";
import { nodePath, objectPath, vmPath } from "#view/paths.ts";
import { minuteText, timeFromMessage } from "#wire/common-codec.ts";
import { listedVmToMessage } from "#wire/vm-message.ts";
import { findNodeWarning } from "./find-cluster-problems.ts";
import { findFailingRequests } from "./find-failing-requests.ts";
import { findFillingDatabases } from "./find-filling-databases.ts";
import { capitalized, type Finding, grace, NAMED, sentences, type Survey, THE_CLUSTER } from "./finding.ts";
import { OF_CLUSTER } from "./list-problems.ts";
import { about } from "./object-findings.ts";

export interface NodeChecks {
  /** The last answer of each node stays while the node is silent. */
  readonly answers: ReadonlyMap<string, CheckNodeResponse>;
  /** Has what the leader has measured about each node, in sentences. */
  readonly measured: ReadonlyMap<string, readonly string[]>;
}

type Answer = readonly [node: Node, check: CheckNodeResponse];

const DAY_MS = 86_400_000;
/** These are the limits of the alert BlixardCertificateExpiring. */
const EXPIRY = { warningMs: 14 * DAY_MS, failureMs: 3 * DAY_MS };
/** A single check is a snapshot, so a problem must show in two. */
const TWO_CHECKS_MS = 45_000;
/** Tasks fail for a while when a server or another node restarts. */
const FAILING_TASK_MS = 2 * 60_000;

const reportedKinds: ReadonlySet<string> = new Set([
  "node_warning",
  "task_failing",
  "disk_filling",
  "connections_filling",
  "certificate_expiring",
  "telemetry_lost",
  "network_broken",
  "requests_failing",
]);

export function findReportedProblems(survey: Survey, { answers, measured }: NodeChecks): readonly Finding[] {
  const { view } = survey;
  const nodes = view.nodes().filter(({ removed }) => !removed);
  const known = nodes.flatMap((node): Answer[] => {
    const check = answers.get(node.id);
    return check === undefined ? [] : [[node, check]];
  });
  const current = known.filter(([node]) => isAnswering(node));
  const silentIds = nodes.filter((node) => !isAnswering(node)).map(({ id }) => id);
  return [
    ...nodes.flatMap((node) => [...findNodeWarning(node, measured.get(node.id) ?? []), ...findFullDisk(node, answers)]),
    ...known.flatMap((answer) => [...findFullGuests(view, answer), ...findOwnCertificates(survey, answer)]),
    ...known.flatMap(([node, check]) => findFillingDatabases(view, node.id, check.fillingDatabases)),
    ...current.flatMap((answer) => findFailingTasks(view, answer, silentIds)),
    ...findLostTelemetry(view, current),
    ...findBrokenNetworks(view, current),
    ...findFailingRequests(
      survey,
      current.map(([, check]) => check),
    ),
  ];
}

/** Says whether a problem may still be there although it was not found, because its node has not answered this leader. */
export function isUnknown(view: StoreView, checks: NodeChecks | undefined, problem: Problem): boolean {
  const { kind, project, subject } = problem;
  if (!reportedKinds.has(kind) || subject?.kind === "certificate") return false;
  if (checks === undefined) return true;
  const node = view.node(nodeIdOf(view, project, subject) ?? "");
  return node !== undefined && !node.removed && (!checks.answers.has(node.id) || !isAnswering(node));
}

function nodeIdOf(view: StoreView, project: string, subject: Problem["subject"]): string | undefined {
  if (subject?.kind === "node") return subject.name;
  if (subject?.kind === "vm") return view.findVm(subject.name, project)?.placement?.nodeId;
  const volume = subject?.kind === volumeKind.name ? view.object(volumeKind, project, subject.name) : undefined;
  return volume && userOf(view, volume)?.vm.placement?.nodeId;
}

function aboutNode({ id }: Node) {
  return { project: OF_CLUSTER, subject: { kind: "node", name: id }, path: nodePath(id) };
}

function findFullDisk(node: Node, answers: NodeChecks["answers"]): readonly Finding[] {
  const space = answers.get(node.id)?.fillingDisk;
  const isFull = node.hasFullDisk === true || node.driveFault?.kind === "full";
  if (!isFull && space === undefined) return [];
  const free = space && `${approximateSize(freeBytesOf(space))} of ${approximateSize(space.sizeBytes)} are free`;
  const inodes = space && isShortOfInodes(space) ? `Only ${freeInodesText(space)}` : undefined;
  return [
    {
      ...aboutNode(node),
      kind: "disk_filling",
      severity: isFull ? "failure" : "warning",
      title: `The disk of ${node.id} is ${isFull ? "full" : "nearly full"}`,
      reason: sentences(
        free,
        inodes,
        "On a full disk, VMs cannot start, guests cannot write, and a server's store stops",
      ),
      advice: "Free space there. `blixard trash list -A` and `blixard image list` show what may not be needed.",
      graceMs: grace.certainMs,
    },
  ];
}

function findFullGuests(view: StoreView, [node, { fillingGuests }]: Answer): readonly Finding[] {
  return fillingGuests.flatMap(({ vmId, fileSystems }) => {
    const vm = view.vm(vmId);
    if (vm?.placement?.nodeId !== node.id) return [];
    const { project, name, owner } = vm.intent;
    const message = listedVmToMessage(vm);
    const volumeAt = (mountPoint: string) => message.volumes.find(({ path }) => path === mountPoint)?.name;
    return Array.from(
      Map.groupBy(fileSystems, ({ mountPoint }) => volumeAt(mountPoint)),
      ([volume, spaces]): Finding => {
        const parts = vmSpaceWarnings(message, spaces).map((text) => text.split(/(?<=\.) (?=Delete|`)/));
        const isFull = spaces.some(isSpaceFull);
        const what = volume === undefined ? `A disk of VM ${name}` : `Volume ${volume}`;
        return {
          kind: "disk_filling",
          project,
          subject: volume === undefined ? { kind: "vm", name } : { kind: volumeKind.name, name: volume },
          severity: isFull ? "failure" : "warning",
          title: `${what} is ${isFull ? "full" : "nearly full"}`,
          reason: sentences(...parts.map(([state]) => state)),
          advice: sentences(...parts.map(([, remedy]) => remedy)),
          path: volume === undefined ? vmPath(name) : objectPath(volumeKind, volume),
          sharedCause: owner && { key: owner.id, predicates: ["runs out of disk space", "run out of disk space"] },
          // A volume with a maximum grows within this time.
          graceMs: isFull ? grace.certainMs : TWO_CHECKS_MS,
        };
      },
    );
  });
}

function findOwnCertificates({ nowMs }: Survey, [node, { certificates }]: Answer): readonly Finding[] {
  const leftMs = ({ expiryTime }: (typeof certificates)[number]): number => timeFromMessage(expiryTime) - nowMs;
  const expiring = certificates.filter((each) => leftMs(each) < EXPIRY.warningMs);
  if (expiring.length === 0) return [];
  return [
    {
      ...aboutNode(node),
      kind: "certificate_expiring",
      severity: expiring.some((each) => leftMs(each) < EXPIRY.failureMs) ? "failure" : "warning",
      title: `A certificate of ${node.id} ${expiring.some((each) => leftMs(each) < 0) ? "has expired" : "expires soon"}`,
      reason: sentences(
        ...expiring.map(({ role, expiryTime }) => `Its ${role} certificate is valid until ${minuteText(expiryTime)}`),
      ),
      advice:
        "The node renews its node and peer certificates itself, and its log says why that fails. Replace any other one in its configuration, and restart the node.",
      graceMs: TWO_CHECKS_MS,
    },
  ];
}

/** Calls to a node that is down fail, so the tasks of the others probably fail because of it. */
function findFailingTasks(view: StoreView, [node, { tasks }]: Answer, silentIds: readonly string[]): Finding[] {
  const [task] = tasks;
  if (task === undefined) return [];
  const intent = view.intents.get(task.vmId)?.value;
  const subject = intent === undefined ? task.subject : `VM ${intent.project}/${intent.name}`;
  return [
    {
      ...aboutNode(node),
      kind: "task_failing",
      severity: "warning",
      title: `${node.id} has ${countText(tasks.length, "failing background task")}`,
      reason: `The task ${task.name}${subject && ` for ${subject}`} fails with ${task.errorCode}: ${task.error}`,
      response: "The node keeps trying, and its other work goes on.",
      advice: `\`blixard node get ${node.id}\` lists the tasks with their errors.`,
      graceMs: FAILING_TASK_MS,
      sharedCause: {
        key: `${task.name} ${task.errorCode}`,
        predicates: ["has a failing background task", "have a failing background task"],
      },
      causes: tasks.every(({ errorCode }) => errorCode === "DISK_FULL")
        ? [{ ...aboutNode(node), kind: "disk_filling" }]
        : [],
      nodeIds: tasks.every(({ errorCode }) => errorCode === "NODE_UNREACHABLE") ? silentIds : [],
    },
  ];
}

/** A backend that is down is one problem for all nodes. */
function findLostTelemetry(view: StoreView, answers: readonly Answer[]): readonly Finding[] {
  const failures = answers.flatMap(([node, check]) => check.destinations.map((each) => ({ ...each, nodeId: node.id })));
  return [...Map.groupBy(failures, ({ project }) => project)].flatMap(([project, own]): Finding[] => {
    const [first] = own;
    const object = view.object(projectKind, project, project);
    if (first === undefined || (project !== OF_CLUSTER && object === undefined)) return [];
    const nodeIds = [...new Set(own.map(({ nodeId }) => nodeId))].toSorted();
    const signals = [...new Set(own.map(({ signal }) => signal))].toSorted();
    const ofCluster = { project, subject: THE_CLUSTER, path: nodePath(first.nodeId) };
    return [
      {
        ...(object === undefined ? ofCluster : about(projectKind, object, "telemetry_lost")),
        kind: "telemetry_lost",
        severity: "warning",
        title: `Telemetry${object === undefined ? "" : ` of project ${project}`} does not arrive`,
        reason: `${capitalized(signals.join(", "))} from ${someNames(nodeIds, NAMED)} do not reach ${first.destination || "its destination"}: ${first.error}`,
        response: "The nodes keep trying. Traces and logs wait on their disks, up to a limit. Metrics have a gap.",
        advice:
          object === undefined
            ? `\`blixard telemetry doctor\` on ${first.nodeId} finds the cause.`
            : `Check the backend, and the settings in \`blixard project get ${project}\`.`,
        graceMs: TWO_CHECKS_MS,
      },
    ];
  });
}

function findBrokenNetworks(view: StoreView, answers: readonly Answer[]): readonly Finding[] {
  const isUp = (nodeId: string): boolean => nodeId === "" || isAnswering(view.node(nodeId));
  const faults = answers.flatMap(([node, check]) =>
    check.networkFaults.filter(({ otherNodeId }) => isUp(otherNodeId)).map((each) => ({ ...each, nodeId: node.id })),
  );
  return [...Map.groupBy(faults, ({ networkId }) => networkId)].flatMap(([networkId, own]): Finding[] => {
    const network = view.objectById(networkKind, networkId);
    if (network === undefined) return [];
    const { name } = network.metadata;
    return [
      {
        ...about(networkKind, network, "network_broken"),
        severity: "failure",
        title: `Network ${name} is broken`,
        reason: sentences(...own.slice(0, NAMED).map(({ nodeId, message }) => `${nodeId}: ${message}`)),
        response: "The nodes keep trying.",
        advice: `\`blixard network check ${name}\` shows what each node sees.`,
        graceMs: TWO_CHECKS_MS,
      },
    ];
  });
}
