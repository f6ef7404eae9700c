/**
 * Decides which fields of the API's messages a report may have. Strangers read reports. Pure.
 *
 * The schema decides, because a search for what looks like a password misses most of them.
 */
import {
  type DescField,
  type DescMessage,
  getOption,
  type JsonObject,
  type MessageShape,
  ScalarType,
} from "@bufbuild/protobuf";
import { TraceContextSchema } from "#gen/api/blixard/v1/common_pb.ts";
import { for_operators as forOperators, secret } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { ValueSourcesSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { ServiceSpecSchema } from "#gen/api/blixard/v1/service_pb.ts";
import type { Span } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { VmSpecSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { messageToJson } from "../../../output/message-json.ts";

const LEFT_OUT = "[left out]";

/** The schema marks all other private fields with an option. */
const PRIVATE_FIELDS = new Set<DescField>([
  VmSpecSchema.field.environment,
  VmSpecSchema.field.userData,
  // Their comments name people.
  VmSpecSchema.field.sshKeys,
  // The query of a check can have a token.
  VmSpecSchema.field.livePath,
  ServiceSpecSchema.field.check,
  // A weak password can be guessed from its digest.
  ValueSourcesSchema.field.plainVariables,
  ValueSourcesSchema.field.hiddenTexts,
  TraceContextSchema.field.baggage,
  TraceContextSchema.field.traceState,
]);

/** Other attributes can have what a user or a client has typed, such as the path of a request. */
const PUBLIC_ATTRIBUTE = /^(?:blixard\.|rpc\.|db\.|error\.type$)/;

/** One line of JSON. A private field that is set has a placeholder. */
export function publicLine<D extends DescMessage>(schema: D, message: MessageShape<D>): string {
  const json = messageToJson(schema, message) as JsonObject;
  hidePrivateFields(schema, json);
  return `${JSON.stringify(json)}\n`;
}

function hidePrivateFields({ fields }: DescMessage, json: JsonObject): void {
  for (const field of fields) {
    const value = json[field.jsonName];
    if (value === undefined || (Array.isArray(value) && value.length === 0)) continue;
    if (isPrivate(field)) json[field.jsonName] = LEFT_OUT;
    // Messages such as Timestamp have a text of their own.
    else if (field.message?.typeName.startsWith("google.") === false) {
      const messages = field.fieldKind === "message" ? [value] : Object.values(value as JsonObject);
      for (const each of messages) hidePrivateFields(field.message, each as JsonObject);
    }
  }
}

function isPrivate(field: DescField): boolean {
  const isMarked = getOption(field, secret) || getOption(field, forOperators);
  return isMarked || PRIVATE_FIELDS.has(field) || field.scalar === ScalarType.BYTES;
}

/** Keeps the spans of Blixard itself, with their numbers and the attributes that it has chosen. */
export function publicSpans(spans: readonly Span[]): Span[] {
  return spans
    .filter(({ guest }) => !guest)
    .map((span) => {
      const attributes = Object.entries(span.attributes).filter(
        ([name, { value }]) => value.case !== "stringValue" || PUBLIC_ATTRIBUTE.test(name),
      );
      return { ...span, attributes: Object.fromEntries(attributes) };
    });
}

/** A message quotes the guest's console after these words. The quote ends with its line, or with its string in JSON. */
const PANIC_QUOTE = /(kernel panicked(?: while it booted)?)(?:: | \()(?:[^"\\\n]|\\[^n\n])*/g;

/** It works on JSON and on the node's log, because states, events, spans and log lines all repeat such a message. */
export function withoutGuestQuotes(text: string): string {
  return text.replaceAll(PANIC_QUOTE, `$1: ${LEFT_OUT}`);
}
