/** Converts a node, its tasks and its control loops to the API's messages. */
import { create } from "@bufbuild/protobuf";
import { FailingTaskSchema, type Node as NodeMessage, NodeSchema, NodeState } from "#gen/api/blixard/v1/node_pb.ts";
import type { TaskFailure } from "#base/tasks.ts";
import type { LoopPass } from "#model/cluster/loop-pass.ts";
import { hasStopped, type Node, type NodeAllocation, type NodeResources } from "#model/cluster/node.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { ControlLoopSchema } from "#gen/api/blixard/v1/cluster_pb.ts";
import { mapModel } from "./mapping.ts";
import { resourcesMapping } from "./node-codec.ts";

/** A value is undefined until it has been measured. */
export interface MeasuredNode {
  readonly roundTripMs?: number | undefined;
  readonly clockOffsetMs?: number | undefined;
}

interface ShownNode
  extends
    Node,
    MeasuredNode,
    Pick<NodeMessage, "state" | "isDaemonSilent" | "schedulable" | "vmCount" | "reservedVmCount" | "stoppedVmCount"> {
  readonly allocated: NodeResources;
  readonly allocatedToStopped: NodeResources;
  readonly neverServer?: boolean;
  readonly etcdProblem?: string;
}

const shownNodeToMessage = mapModel<ShownNode>().oneWayTo(NodeSchema, {
  capacity: resourcesMapping,
  allocated: resourcesMapping,
  allocatedToStopped: resourcesMapping,
  roundTripTime: { property: "roundTripMs" },
});

/** @param vmCount the VMs that are placed on the node. Its allocation also counts those for which it keeps room. */
export function nodeToMessage(
  node: Node,
  allocation: NodeAllocation,
  vmCount: number,
  measured: MeasuredNode = {},
): NodeMessage {
  return shownNodeToMessage({
    ...node,
    ...measured,
    // The processor would make a list much larger, so only the response about one node has it.
    processor: undefined,
    state: isAnswering(node) ? (hasStopped(node) ? NodeState.STOPPED : NodeState.READY) : NodeState.DOWN,
    isDaemonSilent: node.verdict === "daemon_silent" || node.verdict === "abandoned",
    schedulable: !node.cordoned,
    allocated: allocation,
    vmCount,
    reservedVmCount: allocation.vmCount - vmCount,
    allocatedToStopped: allocation.stopped,
    stoppedVmCount: allocation.stopped.vmCount,
  });
}

/** Only the name of a joining node is known. */
export function joiningNodeToMessage(id: string): NodeMessage {
  return create(NodeSchema, { id, state: NodeState.JOINING });
}

export const taskToMessage = mapModel<TaskFailure>().oneWayTo(FailingTaskSchema, {
  errorCode: { property: "code" },
  error: { property: "message" },
  errorTime: { property: "timeMs" },
});

export const loopToMessage = mapModel<LoopPass>().oneWayTo(ControlLoopSchema);
