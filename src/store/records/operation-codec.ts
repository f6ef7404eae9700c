/** Converts operations/<id> and the responses in them between model and messages. */
import { create } from "@bufbuild/protobuf";
import {
  EmptyAnswerRecordSchema,
  type OperationRecord,
  OperationRecordSchema,
  type VmAnswerRecord,
  VmAnswerRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import type { Vm } from "#model/vm/vm.ts";
import { withoutSecrets } from "#model/vm/vm-spec.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { placementFromMessage, placementToMessage } from "./placement-codec.ts";
import { createRecordCodec } from "./record-codec.ts";
import { vmIntentFromMessage, vmIntentToMessage } from "./vm-codec.ts";
import { vmStatusRecordFromMessage, vmStatusRecordToMessage } from "#wire/vm-status-codec.ts";

export interface RecordedOperation {
  readonly operationId: string;
  /** Description for messages: "delete VM web". */
  readonly what: string;
  /** Hex. */
  readonly requestDigest: string;
  readonly timeMs: number;
  /** As encoded by the codec of the response. */
  readonly answer: Uint8Array;
}

export const operationCodec = createRecordCodec(OperationRecordSchema, operationFromMessage, operationToMessage);
export const emptyAnswerCodec = createRecordCodec(
  EmptyAnswerRecordSchema,
  () => ({}),
  () => create(EmptyAnswerRecordSchema),
);
export const vmAnswerCodec = createRecordCodec(VmAnswerRecordSchema, vmAnswerFromMessage, vmAnswerToMessage);

function operationFromMessage(message: OperationRecord): RecordedOperation {
  return {
    operationId: message.id,
    what: message.what,
    requestDigest: Buffer.from(message.requestDigest).toString("hex"),
    timeMs: timeFromMessage(message.time),
    answer: message.answer,
  };
}

function operationToMessage(operation: RecordedOperation): OperationRecord {
  return create(OperationRecordSchema, {
    id: operation.operationId,
    what: operation.what,
    requestDigest: Buffer.from(operation.requestDigest, "hex"),
    time: timeToMessage(operation.timeMs),
    answer: operation.answer,
  });
}

function vmAnswerFromMessage({ vm, placement, status }: VmAnswerRecord): Vm {
  if (vm === undefined || status === undefined) throw new Error("the answer has no VM");
  return {
    intent: vmIntentFromMessage(vm),
    placement: placement === undefined ? undefined : placementFromMessage(placement),
    status: vmStatusRecordFromMessage(status),
  };
}

/** Responses never contain secrets. So they are gone as soon as the VM is deleted. */
function vmAnswerToMessage({ intent, placement, status }: Vm): VmAnswerRecord {
  return create(VmAnswerRecordSchema, {
    vm: vmIntentToMessage({ ...intent, spec: withoutSecrets(intent.spec) }),
    placement: placement && placementToMessage(placement),
    status: vmStatusRecordToMessage(status),
  });
}
