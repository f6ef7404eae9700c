/**
 * The current operation on a VM, from the arrival of the assignment until its outcome. It determines the trace of each
 * step: that of the operation while it is in progress, otherwise a separate one with a link to the VM's creation.
 */
import { vmOperationActive, vmOperationDuration } from "#gen/telemetry/metrics.ts";
import { vmDelete, vmRestart } from "#gen/telemetry/spans.ts";
import type { TraceContext } from "#base/trace-context.ts";
import type { ReadinessSource, VmAssignment } from "#model/vm/vm.ts";
import type { ManualSpan, SpanLink } from "#telemetry/port.ts";
import { errorType, type VmTelemetry } from "./vm-telemetry.ts";

/** Places the span of a step in a trace. */
export interface StepTrace {
  readonly operationId?: string;
  /** null: a separate trace. */
  readonly parent: TraceContext | null;
  readonly links: readonly SpanLink[];
}

export interface OperationOutcome {
  readonly error?: unknown;
  /** This source showed that the VM is ready. */
  readonly readiness?: ReadinessSource | undefined;
}

export interface OperationTracker {
  /** An assignment requests something new. It replaces an older operation. */
  begin(assignment: VmAssignment, nowMs: number): void;
  readonly context: TraceContext | undefined;
  /** Returns the parent and the links for the spans of this assignment's steps. */
  traceOf(assignment: VmAssignment): StepTrace;
  /** All operations up to this generation are complete. */
  settle(generation: number, nowMs: number, outcome: OperationOutcome): void;
  /** The operation ends without an outcome. */
  abandon(nowMs: number): void;
}

interface CurrentOperation {
  readonly assignment: VmAssignment;
  readonly startTimeMs: number;
  /** Operations with several steps have a common span. */
  readonly span: ManualSpan | undefined;
}

export function createOperationTracker(vmTelemetry: VmTelemetry): OperationTracker {
  const { metrics, tracing } = vmTelemetry.telemetry;
  let current: CurrentOperation | undefined;

  function active(assignment: VmAssignment, difference: number): void {
    metrics.bind(vmOperationActive, { "blixard.vm.operation": assignment.operationKind }).add(difference);
  }

  function end(nowMs: number): CurrentOperation | undefined {
    const ended = current;
    if (ended === undefined) return undefined;
    current = undefined;
    active(ended.assignment, -1);
    ended.span?.end(nowMs);
    return ended;
  }

  function startSpan(assignment: VmAssignment): ManualSpan | undefined {
    const { operationKind } = assignment;
    if (operationKind !== "restart" && operationKind !== "delete") return undefined;
    return tracing.startSpan(operationKind === "restart" ? vmRestart : vmDelete, {
      attributes: {
        ...vmTelemetry.identify(assignment),
        "blixard.operation.id": assignment.operationId,
        "blixard.vm.operation": operationKind,
        "blixard.vm.generation": assignment.generation,
      },
      ...causeOf(assignment),
    });
  }

  return {
    get context() {
      return current?.span?.context ?? current?.assignment.cause;
    },
    begin(assignment, nowMs) {
      if (current?.assignment.generation === assignment.generation) return;
      end(nowMs);
      active(assignment, 1);
      current = { assignment, startTimeMs: startOf(assignment, nowMs), span: startSpan(assignment) };
    },
    traceOf(assignment) {
      if (current === undefined || current.assignment.generation !== assignment.generation) return ownTrace(assignment);
      const place = current.span === undefined ? causeOf(assignment) : { parent: current.span.context, links: [] };
      return { ...place, operationId: assignment.operationId };
    },
    settle(generation, nowMs, { error, readiness }) {
      if (current === undefined || current.assignment.generation > generation) return;
      if (error !== undefined) current.span?.setError(error);
      const ended = end(nowMs);
      if (ended === undefined) return;
      metrics
        .bind(vmOperationDuration, {
          "blixard.vm.operation": ended.assignment.operationKind,
          ...(readiness === undefined || error !== undefined ? {} : { "blixard.vm.readiness": readiness }),
          ...errorType(error),
        })
        .record(Math.max(0, nowMs - ended.startTimeMs) / 1000, ended.span?.context ?? ended.assignment.cause);
    },
    abandon: (nowMs) => void end(nowMs),
  };
}

/** Measured from the request. If that seems to be in the future, the clocks of the nodes differ. */
function startOf(assignment: VmAssignment, nowMs: number): number {
  return Math.min(assignment.operationTimeMs, nowMs);
}

function causeOf(assignment: VmAssignment): StepTrace {
  return assignment.cause === undefined ? ownTrace(assignment) : { parent: assignment.cause, links: [] };
}

/** Automatic work has its own trace, with a link to the VM's creation. */
export function ownTrace({ origin }: VmAssignment): StepTrace {
  return { parent: null, links: origin === undefined ? [] : [{ context: origin, relation: "origin" }] };
}
