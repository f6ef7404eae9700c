/** Reports the time for which a guest is frozen: one span, an event at each end, and metrics. */
import { vmFrozen, vmThawed } from "#gen/telemetry/events.ts";
import { vmFreezes, vmFreezeTime } from "#gen/telemetry/metrics.ts";
import { vmFreeze } from "#gen/telemetry/spans.ts";
import { formatDuration } from "#base/quantity.ts";
import type { TraceContext } from "#base/trace-context.ts";
import type { VmIdentity } from "#model/telemetry/vm-attributes.ts";
import type { SpanOptions } from "#telemetry/port.ts";
import type { VmTelemetry } from "./vm-telemetry.ts";

/** Without an outcome, the daemon stops, and the guest stays frozen. */
export type EndFreeze = (outcome: "thawed" | "ended" | undefined, timeMs: number) => void;

export function reportFreeze(
  { telemetry: { tracing, logger, metrics }, identify }: VmTelemetry,
  vm: VmIdentity,
  place: Omit<SpanOptions<typeof vmFreeze>, "attributes"> & { readonly startTimeMs: number },
): { readonly context: TraceContext; readonly end: EndFreeze } {
  const attributes = identify(vm);
  const span = tracing.startSpan(vmFreeze, { ...place, attributes });
  const { context } = span;
  const text = `VM ${vm.vmName} is frozen: its lease has ended, so it may start on another node`;
  tracing.run(context, () => logger.event(vmFrozen, text, attributes));
  metrics.bind(vmFreezes, {}).add(1, context);
  return {
    context,
    end(outcome, timeMs) {
      const frozenMs = Math.max(0, timeMs - place.startTimeMs);
      const result = `VM ${vm.vmName} has not moved, and continues after ${formatDuration(Math.round(frozenMs))}`;
      if (outcome === "thawed") tracing.run(context, () => logger.event(vmThawed, result, attributes));
      if (outcome !== undefined) {
        span.setAttributes({ "blixard.vm.freeze_outcome": outcome });
        metrics.bind(vmFreezeTime, { "blixard.vm.freeze_outcome": outcome }).add(frozenMs / 1000, context);
      }
      span.end(timeMs);
    },
  };
}
