/** The same history without files and without a thread, for the simulator and for tests. */
import type { CallHistory } from "#model/calls/call-query.ts";
import type { RecordedSpan } from "#model/telemetry/recorded-span.ts";
import type { Charts } from "#model/usage.ts";
import type { TelemetryRuntime } from "#telemetry/create-telemetry.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import { readCalls } from "#history/calls/read-calls.ts";
import { type HistoryLimits, openHistoryFiles } from "#history/history-files.ts";
import { memoryFolder } from "#history/history-folder.ts";
import { linkDirectly } from "#history/history-link.ts";
import { createHistory, type History, type HistoryOptions } from "#history/history.ts";

export function createMemoryHistory(
  options: Pick<HistoryOptions, "clock" | "telemetry">,
  limits: HistoryLimits = telemetryDefaults.history,
): History {
  const link = linkDirectly(openHistoryFiles(memoryFolder, limits, options.clock));
  return createHistory({ ...options, link, limitBytes: limits.bytes });
}

/** Returns a history that gets all spans of this telemetry. */
export function keepInMemory(telemetry: TelemetryRuntime): History {
  const history = createMemoryHistory({ clock: telemetry.clock, telemetry });
  telemetry.keepSpansIn(history.spans);
  return history;
}

export async function readSpans(
  { traces }: History,
  traceId: string,
  guests?: readonly string[],
): Promise<RecordedSpan[]> {
  const { spans } = await traces.read(traceId, { guests, withCopies: true });
  return spans.map(({ span }) => span).sort((one, other) => Number(one.startUnixNano - other.startUnixNano));
}

export const noCallHistory: CallHistory = { read: async (query) => readCalls(undefined, query, () => false) };

export const noCharts: Charts = { add: () => undefined, read: async () => [] };
