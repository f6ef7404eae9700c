/** Converts the last move of a VM between model and messages. */
import { create } from "@bufbuild/protobuf";
import { type VmMove as VmMoveMessage, VmMoveSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { type VmMove, type VmMoveReason, vmMoveReasons } from "#model/vm/vm-placement.ts";
import { timeFromMessage, timeToMessage, traceContextFromMessage, traceContextToMessage } from "./common-codec.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";

export function moveFromMessage(message: VmMoveMessage): VmMove {
  const move: VmMove = {
    fromNodeId: message.fromNodeId,
    reason: moveReasonFrom(message.reason),
    timeMs: timeFromMessage(message.time),
    trace: traceContextFromMessage(message.trace),
    ...(message.caller === "" ? {} : { caller: message.caller }),
  };
  return keepUnknown(move, message);
}

export function moveToMessage(move: VmMove): VmMoveMessage {
  const message = create(VmMoveSchema, {
    fromNodeId: move.fromNodeId,
    reason: move.reason,
    time: timeToMessage(move.timeMs),
    trace: traceContextToMessage(move.trace),
    caller: move.caller ?? "",
  });
  return restoreUnknown(move, message);
}

export function moveReasonFrom(text: string): VmMoveReason {
  return vmMoveReasons.find((reason) => reason === text) ?? "node_lost";
}
