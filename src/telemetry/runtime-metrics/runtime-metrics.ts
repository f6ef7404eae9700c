/**
 * Metrics of the Node.js runtime, the process and the host, with OpenTelemetry's names. Enabled by `runtime_metrics =
 * true`.
 *
 * There are three groups, collected in the background. If /proc or a file system hangs, the age of the metrics grows,
 * but scrapes still work.
 */
import type { Metrics } from "../port.ts";
import { observeHost } from "./host-metrics.ts";
import { observeNodeRuntime } from "./node-runtime-metrics.ts";
import { observeProcess } from "./process-metrics.ts";

/** Dispose of the result to end the groups and their series. */
export function observeRuntimeMetrics(metrics: Metrics, intervalMs = 10_000): Disposable {
  const schedule = { intervalMs, timeoutMs: 5_000 };
  const stack = new DisposableStack();
  stack.use(observeNodeRuntime(metrics, schedule));
  stack.use(observeProcess(metrics, schedule));
  stack.use(observeHost(metrics, schedule));
  return stack;
}
