/**
 * The spools of one signal: `<directory>/<key>/`, one folder per destination.
 *
 * The folder of a destination that is no longer configured is kept. It is used again if the destination returns, and
 * removed if it is too old or exceeds half of the signal's limit. Configured destinations share the rest equally.
 *
 * The key excludes credentials, so a new token does not separate a destination from its data. By default, metrics are
 * not spooled, because later cumulative points contain the same information.
 */
import { createHash } from "node:crypto";
import { join } from "node:path";
import { telemetrySpoolDropped } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { Secret } from "#base/secret.ts";
import type { Destination, OtlpSignal } from "../destination.ts";
import type { SpoolUsage } from "../destination-status.ts";
import type { Logger, Metrics } from "../../port.ts";
import { createSpoolFolder, MAXIMUM_AGE_MS, type SpoolFolder } from "./spool-folder.ts";
import type { SpoolDisk } from "./spool-disk.ts";

export interface SignalSpool {
  placeOf(destination: Destination): SpoolPlace;
  /** Removes folders of former destinations that are too old, empty, or together too large. Call it again after `MAXIMUM_AGE_MS`. */
  tidy(): Promise<void>;
}

/** Folder for the requests of a destination. */
export interface SpoolPlace {
  readonly directory: string;
  readonly limitBytes: () => number;
  readonly disk: SpoolDisk;
}

export interface SignalSpoolOptions {
  readonly directory: string;
  readonly signal: OtlpSignal;
  readonly destinations: readonly Destination[];
  /** Limit for all folders together. */
  readonly maximumBytes: number;
  readonly disk: SpoolDisk;
  readonly clock: Pick<Clock, "now" | "monotonicMs">;
  readonly metrics: Metrics;
  /** Writes to stderr only. */
  readonly stderrLogger: Logger;
}

const MAXIMUM_SLUG_LENGTH = 60;
const KEY = /^[a-z0-9.-]{1,80}-[0-9a-f]{12}$/;

export function createSignalSpool(options: SignalSpoolOptions): SignalSpool {
  const { directory, destinations, maximumBytes, disk, clock } = options;
  const startMs = clock.monotonicMs();
  let strayBytes = 0;
  const limitBytes = (): number => Math.floor((maximumBytes - strayBytes) / destinations.length);
  return {
    placeOf: (destination) => ({ directory: join(directory, spoolKeyOf(destination)), limitBytes, disk }),
    async tidy() {
      try {
        const areOld = clock.monotonicMs() - startMs >= MAXIMUM_AGE_MS;
        strayBytes = await tidyStrays(options, new Set(destinations.map(spoolKeyOf)), areOld);
      } catch (error) {
        options.stderrLogger.warn(
          `cannot look for what waits for former destinations of ${options.signal}`,
          { "blixard.telemetry.signal": options.signal },
          error,
        );
      }
    },
  };
}

/**
 * Name of a destination's folder. It stays the same as long as requests would reach the same receiver in the same
 * format. It ignores secrets, so that a new token does not separate a destination from its data, but depends on other
 * headers (such as the tenant).
 */
export function spoolKeyOf(destination: Destination): string {
  const headers = Object.entries(destination.headers)
    .filter(([, value]) => !(value instanceof Secret))
    .map(([name, value]) => `${name}: ${String(value)}`)
    .toSorted();
  const identity = JSON.stringify([destination.protocol, destination.display, headers]);
  const slug = destination.display
    .toLowerCase()
    .replaceAll(/[^a-z0-9.]+/g, "-")
    .replaceAll(/^-|-$/g, "")
    .slice(0, MAXIMUM_SLUG_LENGTH);
  return `${slug}-${createHash("sha256").update(identity).digest("hex").slice(0, 12)}`;
}

interface Stray {
  readonly path: string;
  readonly folder: SpoolFolder;
  readonly usage: SpoolUsage;
}

/** Returns the size of the remaining folders. */
async function tidyStrays(
  options: SignalSpoolOptions,
  configured: ReadonlySet<string>,
  areOld: boolean,
): Promise<number> {
  const { directory, disk, maximumBytes } = options;
  const keys = (await disk.list(directory)).filter((name) => KEY.test(name) && !configured.has(name));
  const strays: Stray[] = [];
  for (const key of keys) strays.push(await openStray(options, key));
  // The newest folders take precedence.
  strays.sort((left, right) => (right.usage.oldestMs ?? 0) - (left.usage.oldestMs ?? 0));
  let keptBytes = 0;
  for (const { path, folder, usage } of strays) {
    const isOld = areOld || usage.items === 0;
    if (!isOld && keptBytes + usage.bytes <= maximumBytes / 2) keptBytes += usage.bytes;
    else {
      await folder.discard(isOld ? "expired" : "spool_full");
      await disk.removeDirectory(path);
    }
  }
  return keptBytes;
}

async function openStray(options: SignalSpoolOptions, key: string): Promise<Stray> {
  const { signal, disk, clock, metrics } = options;
  const path = join(options.directory, key);
  const where = { "blixard.telemetry.destination": key, "blixard.telemetry.signal": signal } as const;
  const folder = createSpoolFolder({
    directory: path,
    limitBytes: () => options.maximumBytes,
    disk,
    clock,
    onLost: (items, reason) => metrics.bind(telemetrySpoolDropped, { ...where, "error.type": reason }).add(items),
    onProblem: (error) => options.stderrLogger.warn(`cannot look at what waits in ${path}`, where, error),
  });
  await folder.open();
  return { path, folder, usage: folder.usage() };
}
