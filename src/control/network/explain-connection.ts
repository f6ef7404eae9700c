/**
 * Follows a new connection to its first obstacle. After `plan-way.ts`, the nodes test the rest:
 *
 *   the network on both nodes ─► the path between them ─► the port of the guest
 */
import { causeChain } from "#base/errors.ts";
import { listenersText, listensOnlyLocally } from "#model/network/listeners.ts";
import { OUTSIDE } from "#model/network/network-texts.ts";
import type { NodePlanes, PortReport } from "#network/network-plane.ts";
import { inspectNetwork, type NetworkOnNode } from "./inspect-network.ts";
import { planRequest, type RequestEntrance, type WantedRequest } from "./plan-request.ts";
import {
  blocked,
  listed,
  type View,
  command,
  passed,
  planWay,
  portText,
  type Step,
  type Target,
  type WantedConnection,
  type Way,
} from "./plan-way.ts";

export interface ExplainedConnection {
  readonly reachable: boolean;
  readonly summary: string;
  readonly steps: readonly Step[];
}

/** Only this many VMs of a service are tested. Rules are checked for all of them. */
const MAXIMUM_TESTED_TARGETS = 8;
const MAXIMUM_PROBLEMS_SHOWN = 5;

export async function explainConnection(
  planes: NodePlanes,
  view: View,
  wanted: WantedConnection,
  signal: AbortSignal,
): Promise<ExplainedConnection> {
  const way = await withAnswersOfGuests(planes, wanted, planWay(view, wanted), signal);
  const target = wanted.protocol === "icmp" ? wanted.host : `${wanted.host}:${portText(wanted)}`;
  return conclude(wanted, target, [...way.steps, ...(await testTargets(planes, wanted, way, signal))]);
}

/** It sends no request, because that could have an effect on the application. */
export async function explainRequest(
  planes: NodePlanes,
  view: View,
  wanted: WantedRequest & { readonly url: string },
  nowMs: number,
  signal: AbortSignal,
): Promise<ExplainedConnection> {
  const { entrance, ...planned } = planRequest(view, wanted, nowMs);
  const way = await withAnswersOfGuests(planes, wanted, planned, signal);
  if (entrance === undefined)
    return conclude(wanted, wanted.url, [...way.steps, ...(await testTargets(planes, wanted, way, signal))]);
  const [{ nodes }, tested] = await Promise.all([
    inspectNetwork(planes, () => view, entrance.network, signal),
    testTargets(planes, { ...wanted, source: OUTSIDE }, way, signal),
  ]);
  const proxies = judgeProxies(view, entrance, nodes);
  const rest = tested.filter(({ message }) => !proxies.some((step) => step.message === message));
  return conclude(wanted, wanted.url, [...way.steps, ...proxies, ...(proxies.some(isBlocked) ? [] : rest)]);
}

/** A failing check only says "connection refused". The usual causes are a program at 127.0.0.1, or at another port. */
async function withAnswersOfGuests(
  planes: NodePlanes,
  wanted: WantedConnection,
  way: Way,
  signal: AbortSignal,
): Promise<Way> {
  const last = way.steps.at(-1);
  if (last?.suspects === undefined || wanted.protocol !== "tcp") return way;
  const causes = await Promise.all(
    last.suspects.map(async ({ vm, port }) => {
      const probing = planes.probePort(vm.placement?.nodeId ?? "", vm.intent.id, port, signal);
      // The step is true without the guest's answer, too.
      const report = await probing.catch(() => undefined);
      return report && judgeListeners({ vm, port }, report);
    }),
  );
  signal.throwIfAborted();
  const cause = causes.find((each) => each !== undefined);
  if (cause === undefined) return way;
  const step = isBlocked(last) ? { ...last, message: `${last.message}: ${cause.message}`, hint: cause.hint } : cause;
  return { ...way, steps: [...way.steps.slice(0, -1), step] };
}

/** Undefined: the guest has not answered, or it listens as it should. */
function judgeListeners(
  { vm, port }: Pick<Target, "vm" | "port">,
  { state, listeners }: PortReport,
): (Step & { readonly hint: string }) | undefined {
  const { name, project } = vm.intent;
  if (listeners === undefined) return undefined;
  const obstacle = (message: string, hint: string) => ({ ...blocked("port", message, hint), hint });
  if (listensOnlyLocally(listeners, port)) {
    return obstacle(
      `the program in ${name} listens at port ${port} only on localhost (127.0.0.1), which nothing outside the guest reaches`,
      "Let the program listen at 0.0.0.0.",
    );
  }
  // A guest may also pass a port on without a socket, as to a container of its own.
  if (state !== "refused" || listeners.some((listener) => listener.port === port)) return undefined;
  return obstacle(
    `nothing in ${name} listens at port ${port}; the guest listens at ${listenersText(listeners)}`,
    `Use the port of the program. ${command(project, `vm logs ${name}`)} may show whether it runs.`,
  );
}

function judgeProxies(
  view: View,
  { network, nodeIds, floatingAddress }: RequestEntrance,
  all: readonly NetworkOnNode[],
): readonly Step[] {
  const hint = `${command(network.metadata.project, `network check ${network.metadata.name}`)} shows the problems of all nodes.`;
  const holders = all.filter(({ floatingAddresses }) => floatingAddresses.includes(floatingAddress ?? ""));
  if (floatingAddress !== undefined && holders.length === 0)
    return [blocked("proxy", `no node reports that it has the floating address ${floatingAddress}`, hint)];
  const lostId = nodeIds.find((id) => view.node(id)?.alive === false);
  if (lostId !== undefined)
    return [
      blocked(
        "proxy",
        `the name leads to ${lostId}, which is lost`,
        "Remove its address from the name, or use a floating address.",
      ),
    ];
  const called = all.filter((node) => holders.includes(node) || nodeIds.includes(node.nodeId));
  const nodes = called.length > 0 ? called : all;
  const messages = nodes.flatMap(({ nodeId, problems }) => problems.map((problem) => `${nodeId} reports: ${problem}`));
  if (messages.length === 0)
    return [passed("proxy", `the proxy reports no problem on ${listed(nodes.map(({ nodeId }) => nodeId))}`)];
  return messages
    .slice(0, MAXIMUM_PROBLEMS_SHOWN)
    .map((message) => ({ stage: "node", result: "unknown", message, hint }));
}

/** Returns the steps of the target that fares worst. */
async function testTargets(
  planes: NodePlanes,
  wanted: WantedConnection,
  way: Way,
  signal: AbortSignal,
): Promise<readonly Step[]> {
  const refused = way.targets.find(({ steps }) => steps.some(isBlocked));
  const tested = await Promise.all(
    (refused === undefined ? way.targets.slice(0, MAXIMUM_TESTED_TARGETS) : []).map(async (target) => [
      ...target.steps,
      ...(await testTarget(planes, wanted, target, signal)),
    ]),
  );
  const worst =
    refused?.steps ?? tested.find((own) => own.some(isBlocked)) ?? tested.find((own) => own.some(isUnknown));
  return worst ?? tested[0] ?? [];
}

function conclude(wanted: WantedConnection, target: string, steps: readonly Step[]): ExplainedConnection {
  return { reachable: !steps.some(isBlocked), summary: summarize(wanted, target, steps), steps };
}

const isBlocked = ({ result }: Step): boolean => result === "blocked";
const isUnknown = ({ result }: Step): boolean => result === "unknown";

function summarize(wanted: WantedConnection, target: string, steps: readonly Step[]): string {
  const source = wanted.source === OUTSIDE ? "a client outside" : wanted.source.intent.name;
  const obstacle = steps.find(isBlocked);
  // What a node reports says more than a name that this machine resolves differently.
  const doubt = steps.find((step) => isUnknown(step) && step.stage !== "name") ?? steps.find(isUnknown);
  if (obstacle !== undefined) return `${source} cannot reach ${target}: ${obstacle.summary ?? obstacle.message}`;
  return doubt === undefined ? `${source} can reach ${target}` : `${source} may reach ${target}: ${doubt.message}`;
}

async function testTarget(
  planes: NodePlanes,
  wanted: WantedConnection,
  target: Target,
  signal: AbortSignal,
): Promise<readonly Step[]> {
  const { vm, networkId } = target;
  const toNodeId = vm.placement?.nodeId ?? "";
  const fromNodeId = wanted.source === OUTSIDE ? toNodeId : (wanted.source.placement?.nodeId ?? "");
  const ask = (stage: Step["stage"], nodeId: string, test: Promise<readonly Step[]>): Promise<readonly Step[]> =>
    test.catch((error: unknown) => {
      signal.throwIfAborted();
      const message = `${nodeId} could not test it: ${causeChain(error).join(": ")}`;
      return [{ stage, result: "unknown", message }];
    });
  const steps = (
    await Promise.all([
      ...[...new Set([fromNodeId, toNodeId])].map((id) => ask("node", id, testNode(planes, id, networkId, signal))),
      ...(wanted.source === OUTSIDE ? [] : [ask("path", fromNodeId, testPath(planes, fromNodeId, target, signal))]),
      ask("port", toNodeId, testPort(planes, wanted, target, signal)),
    ])
  ).flat();
  const obstacle = steps.findIndex(isBlocked);
  return obstacle === -1 ? steps : steps.slice(0, obstacle + 1);
}

/** A problem of a node may concern other connections, so the later tests decide. */
async function testNode(planes: NodePlanes, nodeId: string, networkId: string, signal: AbortSignal): Promise<Step[]> {
  const report = await planes.inspect(nodeId, networkId, signal);
  if (report === undefined) {
    return [blocked("node", `${nodeId} does not have the network`, `Run \`blixard node doctor\` on ${nodeId}.`)];
  }
  return report.problems.map((problem) => ({
    stage: "node",
    result: "unknown",
    message: `${nodeId} reports: ${problem}`,
  }));
}

async function testPath(planes: NodePlanes, fromNodeId: string, target: Target, signal: AbortSignal): Promise<Step[]> {
  const toNodeId = target.vm.placement?.nodeId ?? "";
  if (fromNodeId === toNodeId) return [passed("path", `both VMs are on ${toNodeId}`)];
  const { state, message } = await planes.probePath(fromNodeId, target.networkId, toNodeId, signal);
  if (state === "good") return [passed("path", `full packets get from ${fromNodeId} to ${toNodeId} and back`)];
  const what = state === "blocked" ? "no packets get" : "only small packets get";
  return [blocked("path", `${what} from ${fromNodeId} to ${toNodeId} and back`, message)];
}

async function testPort(
  planes: NodePlanes,
  wanted: WantedConnection,
  target: Target,
  signal: AbortSignal,
): Promise<Step[]> {
  const { vm, port } = target;
  const { id, name, project, networkAddress } = vm.intent;
  if (wanted.protocol === "icmp") return [];
  if (wanted.protocol === "udp") {
    const message = `only ${name} itself knows whether a program reads UDP port ${port}`;
    return [{ stage: "port", result: "unknown", message }];
  }
  const report = await planes.probePort(vm.placement?.nodeId ?? "", id, port, signal);
  const cause = judgeListeners(target, report);
  if (cause !== undefined) return [cause];
  switch (report.state) {
    case "listening":
      return [passed("port", `a program in ${name} accepts connections at port ${port}`)];
    case "refused": {
      const hint = `The program must listen at 0.0.0.0, not at 127.0.0.1. ${command(project, `vm logs ${name}`)} may show whether it runs.`;
      return [blocked("port", `nothing in ${name} listens at port ${port}`, hint)];
    }
    case "silent": {
      const hint = `Its guest must have the address ${networkAddress?.address} from DHCP, and its own firewall must allow the port.`;
      return [blocked("port", `${name} does not answer at port ${port}`, hint)];
    }
  }
}
