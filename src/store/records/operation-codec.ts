/** Encodes operations/<id> and the responses in them. */
import {
  EmptyAnswerRecordSchema,
  OperationRecordSchema,
  VmAnswerRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import { withoutSecrets } from "#model/vm/vm-spec.ts";
import type { Vm } from "#model/vm/vm.ts";
import { orUndefined, required } from "#wire/field-rules.ts";
import { mapModel } from "#wire/mapping.ts";
import { placementMapping, vmIntentMapping } from "#wire/vm-codec.ts";
import { vmStatusMapping } from "#wire/vm-status-codec.ts";
import { hexCodec } from "#wire/image-codec.ts";
import { createRecordCodec } from "./record-codec.ts";

export interface RecordedOperation {
  readonly operationId: string;
  /** Messages describe the operation with this text, such as "delete VM web". */
  readonly what: string;
  /** The SHA-256 of the request, in hex, tells a retry from another request with the same ID. */
  readonly requestDigest: string;
  readonly timeMs: number;
  /** Each kind of request has its own codec for the answer. */
  readonly answer: Uint8Array;
}

export const operationCodec = createRecordCodec(
  mapModel<RecordedOperation>().to(OperationRecordSchema, { requestDigest: hexCodec }),
);

export const emptyAnswerCodec = createRecordCodec(mapModel<object>().to(EmptyAnswerRecordSchema));

/** Responses never contain secrets. So they are gone as soon as the VM is deleted. */
const intentWithoutSecrets: typeof vmIntentMapping = {
  ...vmIntentMapping,
  toWire: ({ spec, pending, ...intent }) =>
    vmIntentMapping.toWire({
      ...intent,
      spec: withoutSecrets(spec),
      pending: pending && { ...pending, spec: withoutSecrets(pending.spec) },
    }),
};

export const vmAnswerCodec = createRecordCodec(
  mapModel<Vm>().to(VmAnswerRecordSchema, {
    intent: required(intentWithoutSecrets),
    placement: orUndefined(placementMapping),
    status: required(vmStatusMapping),
  }),
);
