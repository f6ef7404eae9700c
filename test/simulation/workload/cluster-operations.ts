/** Nodes, the cluster, its telemetry, and commands in guests. */
import type { DescMethod } from "@bufbuild/protobuf";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { LogService } from "#gen/api/blixard/v1/log_pb.ts";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { LogLevel, TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import type { Node } from "#model/cluster/node.ts";
import { type Operation, operation, pickAny, pickNode, pickVm, type Plan, type Scene } from "./operation.ts";
import { isRunning } from "./vm-operations.ts";

function aboutNode(method: DescMethod, weight: number, suits: (node: Node) => boolean = () => true): Operation {
  return operation(method, weight, ({ cluster, random }) => {
    const node = pickAny(random, cluster.view().nodes().filter(suits));
    return node && { request: { node: node.id }, locks: [node.id] };
  });
}

export const nodeOperations: readonly Operation[] = [
  aboutNode(NodeService.method.cordonNode, 0.5),
  aboutNode(NodeService.method.drainNode, 2),
  aboutNode(NodeService.method.uncordonNode, 4, ({ cordoned }) => cordoned),
  // Only an operator who knows that the machine is off may remove it.
  operation(NodeService.method.removeNode, 6, ({ cluster, random }) => {
    const isGone = ({ id, removed }: Node): boolean =>
      !removed && cluster.machines.some((machine) => machine.id === id && machine.power === "destroyed");
    const node = pickAny(random, cluster.view().nodes().filter(isGone));
    return node && { request: { node: node.id, force: random.chance(0.8) }, locks: [node.id] };
  }),
  operation(ClusterService.method.updateCluster, 1, ({ random }) => ({
    request: { failoverDelay: { seconds: random.pick([0n, 5n, 20n]) } },
  })),
  aboutNode(ClusterService.method.removeServer, 0.1),
  aboutNode(ClusterService.method.readmitServer, 0.1),
  operation(ClusterService.method.saveSnapshot, 1, planStoreSnapshot),
];

export function planStoreSnapshot(scene: Scene): Plan<typeof ClusterService.method.saveSnapshot> {
  return {
    request: {},
    announce: () => (outcome) => {
      if (outcome.kind === "done") scene.storeSnapshot = outcome.answers.map(({ data }) => data);
    },
  };
}

function inGuest(method: DescMethod, requestsOf: (vm: string) => readonly object[]): Operation {
  return operation(method, 0.3, (scene) => {
    const intent = pickVm(scene, isRunning)?.intent;
    return intent && { request: requestsOf(intent.id).map((request) => ({ ...request, project: intent.project })) };
  });
}

const command = { arguments: ["echo", "hello"] };

export const guestOperations: readonly Operation[] = [
  inGuest(GuestService.method.runCommand, (vm) => [{ vm, command }]),
  inGuest(GuestService.method.exec, (vm) => [{ message: { case: "start", value: { vm, command } } }]),
  inGuest(GuestService.method.signalCommand, (vm) => [{ vm, commandId: "unknown", signal: "SIGTERM" }]),
  inGuest(GuestService.method.connectPort, (vm) => [{ message: { case: "start", value: { vm, port: 80 } } }]),
  inGuest(GuestService.method.readFiles, (vm) => [{ vm, path: "/note" }]),
  inGuest(GuestService.method.writeFiles, (vm) => [
    { message: { case: "start", value: { vm, path: "/note" } } },
    { message: { case: "entry", value: { path: "", kind: 1 } } },
    { message: { case: "endOfFile", value: true } },
  ]),
  operation(LogService.method.deleteLogs, 0.2, (scene) => {
    const intent = pickVm(scene)?.intent;
    return intent && { request: { project: intent.project, name: intent.owner?.name ?? intent.name } };
  }),
  inGuest(VmService.method.attachVmConsole, (vm) => [{ message: { case: "vm", value: vm } }]),
  inGuest(VmService.method.connectVmSsh, (vm) => [{ message: { case: "vm", value: vm } }]),
  inGuest(BackupService.method.exportVm, (vm) => [{ vm }]),
  inGuest(TelemetryService.method.createTraceRule, (vm) => [{ vm, duration: { seconds: 60n } }]),
  inGuest(TelemetryService.method.getTrace, (vm) => [{ subject: { case: "vm", value: vm }, operation: "latest" }]),
  operation(TelemetryService.method.deleteTraceRule, 0.3, ({ cluster, random }) => {
    const rule = pickAny(random, cluster.view().traceRules.values());
    return rule && { request: { ruleId: rule.id, project: rule.project } };
  }),
  operation(ProblemService.method.createSilence, 0.1, (scene) => ({
    request: { target: `node/${pickNode(scene)}`, reason: "maintenance", duration: { seconds: 60n } },
  })),
  operation(ProblemService.method.deleteSilence, 0.1, ({ cluster, random }) => {
    const silence = pickAny(random, cluster.view().silences.values());
    return silence && { request: { target: silence.value.target } };
  }),
  operation(TelemetryService.method.setLogLevel, 0.1, () => ({ request: { level: LogLevel.WARN } })),
  operation(TelemetryService.method.recordSpans, 0.1, () => ({ request: {} })),
];
