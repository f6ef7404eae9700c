/** The history starts right after telemetry and stops right before it, so it has the spans of all other parts. */
import { join } from "node:path";
import { linkToThread } from "#history/history-link.ts";
import { createHistory, type History } from "#history/history.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { importUsage } from "./import-usage.ts";

const STOP_TIMEOUT_MS = 5_000;

/** It never fails and waits for nothing, because a node must run without its history. */
export function startHistory(
  { config, clock, telemetry }: Pick<StartEnvironment, "config" | "clock" | "telemetry">,
  lifecycle: Lifecycle,
): History {
  const { limitBytes, traceRetentionMs } = config.history;
  const settings = { directory: join(config.node.dataDir, "history"), limits: { bytes: limitBytes, traceRetentionMs } };
  const history = createHistory({ link: linkToThread(settings, clock), limitBytes, clock, telemetry });
  telemetry.keepSpansIn(history.spans);
  history.start();
  telemetry.tasks.run({ name: "usage" }, () => importUsage(config.node.dataDir, history.charts, history.flush));
  lifecycle.started("history", () => history.stop(), STOP_TIMEOUT_MS);
  return history;
}
