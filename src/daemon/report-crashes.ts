/**
 * Ends the daemon after an error that nothing has handled, because its state is unknown then. No part is stopped: guests
 * keep running, and the next daemon continues as it does after `kill -9`.
 *
 *   error ─► log record ─► crash.json, telemetry and stderr are flushed ─► exit ─► the next daemon logs and counts it
 */
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { succeeds } from "#base/waiting.ts";
import { nodeCrashed, nodeCrashFound } from "#gen/telemetry/events.ts";
import { nodeCrashes, nodeCrashTimestamp } from "#gen/telemetry/metrics.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import { errorMessageOf, errorTypeOf } from "#telemetry/error-attributes.ts";
import type { Lifecycle } from "./lifecycle.ts";
import type { StartEnvironment } from "./node-environment.ts";

const crashSchema = z.object({
  /** Crashes since a daemon was last ready. The other fields describe the latest one. */
  count: z.int().check(z.positive()),
  time: z.iso.datetime(),
  exception: z.object({
    "exception.type": z.string(),
    "exception.message": z.string(),
    "exception.stacktrace": z.optional(z.string()),
  }),
});
type Crash = z.output<typeof crashSchema>;

/** The code of every command for a fault of Blixard. */
const EXIT_CODE = 3;
/** Telemetry that no destination has accepted after this time goes to the spool. */
const EXPORT_TIMEOUT_MS = 2_000;
const EXIT_LIMIT_MS = 8_000;
const MAXIMUM_TEXT_LENGTH = 4_000;

/** Reports the crashes of earlier daemons, and handles those of this one until it stops. */
export async function reportCrashes({ config, nodeId, clock, telemetry }: StartEnvironment, lifecycle: Lifecycle) {
  const { metrics, logger } = telemetry;
  const path = join(config.node.dataDir, "crash.json");
  const node = { "blixard.node.id": nodeId };
  let earlier = matchJson(crashSchema, await readFile(path, "utf8").catch(() => ""));
  let hasCrashed = false;

  metrics.bind(nodeCrashes, {}).add(earlier?.count ?? 0);
  metrics.bind(nodeCrashTimestamp, {}).set(earlier === undefined ? 0 : Date.parse(earlier.time) / 1000);
  if (earlier !== undefined) {
    const attributes = { ...node, "blixard.node.crash_time": earlier.time, ...earlier.exception };
    logger.event(nodeCrashFound, "the previous daemon crashed", attributes);
  }

  function crash(error: unknown): void {
    const exception = describe(error);
    logger.event(nodeCrashed, "the daemon exits after an unhandled error", { ...node, ...exception });
    // Later errors often follow from the first one.
    if (!hasCrashed) flushAndExit(exception);
  }

  function flushAndExit(exception: Crash["exception"]): void {
    hasCrashed = true;
    // `process.exit` would wait for a disk that hangs.
    setTimeout(() => process.kill(process.pid, "SIGKILL"), EXIT_LIMIT_MS);
    const record: Crash = { count: (earlier?.count ?? 0) + 1, time: new Date(clock.now()).toISOString(), exception };
    const flushes = [replaceDurableFile(path, `${JSON.stringify(record)}\n`), telemetry.shutdown(EXPORT_TIMEOUT_MS)];
    const exit = (): boolean => process.stderr.write("", () => process.exit(EXIT_CODE));
    Promise.allSettled(flushes).then(exit, exit);
  }

  process.on("uncaughtException", crash).on("unhandledRejection", crash);
  const stop = (): void => {
    if (!hasCrashed) process.off("uncaughtException", crash).off("unhandledRejection", crash);
  };
  lifecycle.started("crash reports", stop);

  return {
    /** Call this when the node is ready. If its start fails, the next daemon reports the earlier crashes again. */
    async forgetEarlier() {
      if (hasCrashed) return;
      earlier = undefined;
      await succeeds(rm(path, { force: true }));
    },
  };
}

function describe(error: unknown): Crash["exception"] {
  const stack = error instanceof Error ? error.stack : undefined;
  return {
    "exception.type": errorTypeOf(error),
    "exception.message": errorMessageOf(error).slice(0, MAXIMUM_TEXT_LENGTH),
    "exception.stacktrace": stack?.slice(0, MAXIMUM_TEXT_LENGTH),
  };
}
