/** Converts a node to the API's message. */
import { create } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import {
  type FailingTask,
  FailingTaskSchema,
  NodeSchema,
  NodeState,
  type Node as NodeMessage,
} from "#gen/api/blixard/v1/node_pb.ts";
import type { TaskFailure } from "#base/tasks.ts";
import { hasStopped, type Node, type NodeAllocation } from "#model/cluster/node.ts";
import { durationToMessage, resourcesToMessage } from "./common-codec.ts";
import { publicFieldsOf } from "./node-codec.ts";

/** Undefined: unknown. */
export interface MeasuredNode {
  readonly roundTripMs?: number | undefined;
  readonly clockOffsetMs?: number | undefined;
}

export function nodeToMessage(
  node: Node,
  allocation: NodeAllocation,
  { roundTripMs, clockOffsetMs }: MeasuredNode = {},
): NodeMessage {
  return create(NodeSchema, {
    ...publicFieldsOf(node),
    state: node.alive ? (hasStopped(node) ? NodeState.STOPPED : NodeState.READY) : NodeState.DOWN,
    schedulable: !node.cordoned,
    draining: node.draining,
    removed: node.removed,
    allocated: resourcesToMessage(allocation),
    vmCount: allocation.vmCount,
    allocatedToStopped: resourcesToMessage(allocation.stopped),
    stoppedVmCount: allocation.stopped.vmCount,
    ...(roundTripMs === undefined ? {} : { roundTripTime: durationToMessage(roundTripMs) }),
    ...(clockOffsetMs === undefined ? {} : { clockOffset: durationToMessage(clockOffsetMs) }),
  });
}

/** Only its name is known. */
export function joiningNodeToMessage(id: string): NodeMessage {
  return create(NodeSchema, { id, state: NodeState.JOINING });
}

export function taskToMessage(failure: TaskFailure): FailingTask {
  const { name, vmId = "", subject = "", failures, code: errorCode, message: error, timeMs, retryTimeMs } = failure;
  const times = {
    errorTime: timestampFromMs(Math.round(timeMs)),
    retryTime: retryTimeMs === undefined ? undefined : timestampFromMs(Math.round(retryTimeMs)),
  };
  return create(FailingTaskSchema, { name, vmId, subject, failures, errorCode, error, ...times });
}
