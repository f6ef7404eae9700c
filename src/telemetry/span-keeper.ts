/** Telemetry hands every finished span to this port, whether it is exported or not. `src/history/` implements it. */
import type { RecordedSpan } from "#model/telemetry/recorded-span.ts";
import type { OwnerIdentity, VmIdentity } from "#model/telemetry/vm-attributes.ts";

/** Its methods never block or throw. What does not fit is dropped and counted. */
export interface SpanKeeper {
  /** Keeps a span of this node or of a client. @param part is read a moment later, when more is known about it */
  keepSpan(span: RecordedSpan, part: TracePart): void;
  keepOfVm(spans: SpansOfVm): void;
}

export interface TracePart {
  /** Whose share of the history it uses. */
  readonly holder: string;
  readonly isExported: boolean;
}

/** A guest has sent these spans, or the node has made them for its requests. */
export interface SpansOfVm {
  /** Its ID and name are empty if no VM got the requests. */
  readonly vm: VmIdentity & { readonly owner?: OwnerIdentity | undefined };
  /** A valid OTLP export request. */
  readonly request: { readonly bytes: Uint8Array; readonly items: number };
  /** The clock of these spans minus that of the node. */
  readonly clockOffsetMs?: number | undefined;
  /** The node's health checks ask for these paths. */
  readonly checkPaths?: readonly string[] | undefined;
  /** The evidence of a release may name these traces. */
  readonly exampleIds?: readonly string[] | undefined;
}

export const EDGE_SERVICE_NAME = "blixard-edge";

export function holderOfProject(project: string): string {
  return `project ${project}`;
}
