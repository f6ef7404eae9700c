/** Encodes messages that all signals share. Field numbers: opentelemetry/proto/{common,resource}/v1. */
import type { SpanAttributes, SpanAttributeValue, SpanResource, SpanScope } from "#model/telemetry/recorded-span.ts";
import { attributes as registry } from "#gen/telemetry/attributes.ts";
import type { ProtobufWriter } from "./protobuf-writer.ts";

/** Registry attributes that are doubles, so that 2.0 does not become the int 2. */
const doubleKeys: ReadonlySet<string> = new Set(
  Object.entries(registry).flatMap(([key, { type }]) => (type === "double" ? [key] : [])),
);

/** Repeated `KeyValue` as `field`. */
export function writeAttributes(writer: ProtobufWriter, field: number, attributes: SpanAttributes): void {
  for (const key in attributes) {
    const value = attributes[key];
    if (value !== undefined) writeAttribute(writer, field, key, value);
  }
}

/** One `KeyValue` as `field`. */
export function writeAttribute(writer: ProtobufWriter, field: number, key: string, value: SpanAttributeValue): void {
  const mark = writer.begin(field);
  writer.string(1, key);
  writeAnyValue(writer, 2, value, doubleKeys.has(key));
  writer.end(mark);
}

/** `AnyValue` as `field`. Whole numbers are ints unless the registry declares a double. */
export function writeAnyValue(
  writer: ProtobufWriter,
  field: number,
  value: SpanAttributeValue,
  isDouble = false,
): void {
  const any = writer.begin(field);
  if (typeof value === "string") writer.string(1, value);
  else if (typeof value === "boolean") writer.bool(2, value);
  else if (typeof value === "number") writeNumber(writer, value, isDouble);
  else {
    const array = writer.begin(5);
    for (const element of value) writeAnyValue(writer, 1, element);
    writer.end(array);
  }
  writer.end(any);
}

function writeNumber(writer: ProtobufWriter, value: number, isDouble: boolean): void {
  if (!isDouble && Number.isSafeInteger(value)) writer.int64(3, value);
  else writer.double(4, value);
}

export interface ItemOrigin {
  readonly resource: SpanResource;
  readonly scope: SpanScope;
}

/**
 * Opens the messages around the items of one resource and scope, which have the same field numbers for all signals.
 * The result closes them.
 */
export function openGroup(writer: ProtobufWriter, { resource, scope }: ItemOrigin): () => void {
  const resourceGroup = writer.begin(1);
  const resourceMark = writer.begin(1);
  writeAttributes(writer, 1, resource.attributes);
  writer.end(resourceMark);
  if (resource.schemaUrl !== undefined) writer.string(3, resource.schemaUrl);

  const scopeGroup = writer.begin(2);
  const scopeMark = writer.begin(1);
  writer.string(1, scope.name);
  if (scope.version !== undefined) writer.string(2, scope.version);
  writer.end(scopeMark);
  if (scope.schemaUrl !== undefined) writer.string(3, scope.schemaUrl);
  return () => {
    writer.end(scopeGroup);
    writer.end(resourceGroup);
  };
}
