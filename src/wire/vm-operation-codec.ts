/** Converts operations on a VM between model and messages. */
import { create } from "@bufbuild/protobuf";
import { type VmOperation as VmOperationMessage, VmOperationSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { type VmOperation, type VmOperationKind, vmOperationKinds } from "#model/vm/vm.ts";
import { timeFromMessage, timeToMessage, traceContextFromMessage, traceContextToMessage } from "./common-codec.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";

export function vmOperationFromMessage(message: VmOperationMessage): VmOperation {
  const operation: VmOperation = {
    operationId: message.operationId,
    kind: vmOperationKindFrom(message.kind),
    trace: traceContextFromMessage(message.trace),
    timeMs: timeFromMessage(message.time),
    caller: message.caller,
  };
  return keepUnknown(operation, message);
}

export function vmOperationToMessage(operation: VmOperation): VmOperationMessage {
  const message = create(VmOperationSchema, {
    operationId: operation.operationId,
    kind: operation.kind,
    trace: traceContextToMessage(operation.trace),
    time: timeToMessage(operation.timeMs),
    caller: operation.caller,
  });
  return restoreUnknown(operation, message);
}

/** An unknown kind of a newer version becomes `create`, the only one without an effect. */
export function vmOperationKindFrom(text: string): VmOperationKind {
  return vmOperationKinds.find((kind) => kind === text) ?? "create";
}
