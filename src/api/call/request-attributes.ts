/** Attributes of a call's span from its request: the target of the call, not its content. */
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import type { Attributes } from "#telemetry/port.ts";

const MAXIMUM_LENGTH = 128;

export function describeRequest(message: MessageShape<DescMessage>): Attributes {
  const fields = message as unknown as Readonly<Record<string, unknown>>;
  const isAboutVm = message.$typeName.endsWith("VmRequest") || message.$typeName.endsWith("VmsRequest");
  const isAboutImage = message.$typeName.endsWith("ImageRequest");
  const name = textOf(fields["vm"]) ?? textOf(fields["name"]);
  return {
    "blixard.operation.id": textOf(fields["operationId"]),
    "blixard.vm.name": isAboutVm ? name : undefined,
    "blixard.image.name": isAboutImage ? name : undefined,
  };
}

/** Shortens a value for an attribute. Undefined if it is empty or no text. */
export function textOf(value: unknown): string | undefined {
  return typeof value === "string" && value !== "" ? value.slice(0, MAXIMUM_LENGTH) : undefined;
}

/** Merges fields of a stream's header and of a oneof. */
export function fieldsOf(request: MessageShape<DescMessage>): Readonly<Record<string, unknown>> {
  const fields = request as unknown as Readonly<Record<string, unknown>>;
  const message = fields["message"] ?? fields["subject"];
  if (typeof message !== "object" || message === null || !("case" in message) || !("value" in message)) return fields;
  const { case: name, value } = message;
  return {
    ...fields,
    ...(typeof value === "object" && !(value instanceof Uint8Array) ? value : { [String(name)]: value }),
  };
}
