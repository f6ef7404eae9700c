/** Passes the trace rules in the watch cache to this node's recorder. */
import type { TraceRule } from "#model/telemetry/trace-rule.ts";
import { qualifiedName } from "#model/project.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { SpanRecorder } from "#telemetry/recorder/recorder.ts";
import type { VmTraceRule } from "#telemetry/recorder/vm-rules.ts";

/** Ends when the signal is aborted or the cache stops. The recorder itself handles the end time of rules. */
export async function followTraceRules(
  cache: WatchCache,
  recorder: Pick<SpanRecorder, "setRules">,
  signal: AbortSignal,
): Promise<void> {
  for await (const change of cache.subscribe(signal)) {
    const view = cache.snapshot();
    const rules = [...view.traceRules.values()];
    const isTouched = rules.some(({ vmId }) => change.vmIds.has(vmId));
    if (change.everything || change.traceRules || isTouched) recorder.setRules(rules.map((rule) => toRule(rule, view)));
  }
}

/** After a VM was deleted, its name can belong to another VM. */
function toRule({ vmId, project, vmName, expireTimeMs }: TraceRule, view: StoreView): VmTraceRule {
  const hasName = view.findVm(vmName, project)?.intent.id === vmId;
  return { vmId, vmName: hasName ? qualifiedName({ project, name: vmName }) : undefined, expireTimeMs };
}
