/**
 * The one path of users' requests that change VMs, orphans or objects of any kind.
 *
 *   request ─► operation ID, caller, trace ─► span ─► one transaction ─► wait until the cache has it ─► answer
 *
 * Each operation ID stands for one request: a repeated request gets the first response and has no further effect.
 * Admission never waits for a node.
 */
import type { Clock } from "#base/clock.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { projectOrDefault } from "#model/project.ts";
import type { VmOperation, VmOperationKind } from "#model/vm/vm.ts";
import { readBack } from "#store/cache/read-back.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { Answered, Operation } from "#store/writes/operations.ts";
import type { ActiveSpan, AttributesOf, SpanDescriptor, Telemetry } from "#telemetry/port.ts";
import { beginOperation, type OperationSource, type Request } from "./request.ts";

export interface AdmissionOptions extends OperationSource {
  readonly cache: Pick<WatchCache, "snapshot" | "waitForRevision">;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
}

/** Records keep this, so that `explain` can say who asked for what. */
export interface AdmittedOperation extends Operation {
  readonly project: string;
  readonly caller: string;
  /** The span of the call, because all later work belongs to it. */
  readonly trace: TraceContext | undefined;
}

export interface Admission<D extends SpanDescriptor, Answer> {
  /** Names the action, such as "migrate VM". With `content`, it tells a retry from another request with the same ID. */
  readonly action: string;
  readonly content: object;
  readonly span: D;
  attributes(operation: AdmittedOperation): AttributesOf<D>;
  /** Stores the change once for each operation ID. May throw to refuse it. */
  write(operation: AdmittedOperation, span: ActiveSpan): Promise<Answered<Answer>>;
}

/** @throws BlixardError INVALID_ARGUMENT; errors of `write` */
export async function admit<D extends SpanDescriptor, Answer>(
  options: AdmissionOptions,
  request: Request,
  signal: AbortSignal | undefined,
  admission: Admission<D, Answer>,
): Promise<Answer> {
  const { cache, clock, telemetry } = options;
  const operation = {
    ...beginOperation(options, request.operationId, admission.action, admission.content),
    ...(request.stepId !== undefined && { operationId: request.stepId }),
    project: projectOrDefault(request.project),
    caller: request.caller ?? "",
    trace: telemetry.tracing.active(),
  };
  const { operationId, project } = operation;
  const attributes = {
    "blixard.project.name": project,
    ...admission.attributes(operation),
    "blixard.operation.id": operationId,
  };
  return telemetry.tracing.span(admission.span, { attributes }, async (span) => {
    const written = await admission.write(operation, span);
    span.setAttributes({ "blixard.store.revision": Number(written.revision) });
    await readBack(cache, clock, written.revision, signal);
    return written.answer;
  });
}

export function vmOperationOf(
  { operationId, trace, timeMs, caller }: AdmittedOperation,
  kind: VmOperationKind,
): VmOperation {
  return { operationId, kind, trace, timeMs, caller };
}
