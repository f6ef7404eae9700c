/** The same history without files and without a thread, for the simulator and for tests. */
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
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
