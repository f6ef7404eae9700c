/** Instrumentation scope of all of Blixard's own signals. */
import type { SpanScope } from "#model/telemetry/recorded-span.ts";
import { SCHEMA_URL } from "./resource.ts";

export function createScope(serviceVersion: string): Required<SpanScope> {
  return { name: "blixard", version: serviceVersion, schemaUrl: SCHEMA_URL };
}
