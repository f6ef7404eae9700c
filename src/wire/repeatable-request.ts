/** Makes requests repeatable: every change gets an operation ID, so it happens once, however often it arrives. */
import { randomUUID } from "node:crypto";
import { clone, create, type DescMessage, type DescMethod, getOption, type MessageInitShape } from "@bufbuild/protobuf";
import { rules } from "#gen/api/blixard/v1/method_rules_pb.ts";

/** Returns the same request, with an operation ID if its type has one and the caller did not choose one. */
export function toRepeatableRequest<I extends DescMessage>(schema: I, input: MessageInitShape<I>): MessageInitShape<I> {
  if (!schema.fields.some(({ name }) => name === "operation_id")) return input;
  const message = clone(schema, create(schema, input)) as { operationId?: string };
  message.operationId ||= randomUUID();
  return message as MessageInitShape<I>;
}

/** Returns whether a repetition of this request would have its effect again. */
export function isSentOnce(method: DescMethod, request: object): boolean {
  return getOption(method, rules).unrepeatable || ("operationId" in request && request.operationId === "");
}
