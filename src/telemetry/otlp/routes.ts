/** The routes of one owner, which start and stop together: one for each destination of each signal. */
import { join } from "node:path";
import type { OtlpOptions, TelemetryOptions } from "../telemetry-options.ts";
import {
  createDestinationRoute,
  type DestinationRoute,
  type RoutesOptions,
  type RouteTarget,
} from "./destination-route.ts";
import { type OtlpSignal, otlpSignals, resolveDestination } from "./destination.ts";
import { createSignalSpool, type SignalSpool } from "./spool/signal-spool.ts";
import { MAXIMUM_AGE_MS } from "./spool/spool-folder.ts";
import { systemDisk } from "./spool/spool-disk.ts";

export type Destinations = Readonly<Record<OtlpSignal, readonly OtlpOptions[]>>;

/** The steps by which exports end. */
export interface Ending {
  /** Sends the remaining data quickly. Resolves when everything was delivered, stored or lost. */
  flush(): Promise<void>;
  /** Aborts running requests, so that `flush` resolves soon. */
  abort(): void;
  /** Call it after `flush`. */
  close(): Promise<void>;
}

export interface Routes extends Ending {
  readonly all: readonly DestinationRoute[];
  /** Starts to send what an earlier process stored. */
  start(): void;
}

export function enabledDestinations({ tracing, metrics, logging }: TelemetryOptions): Destinations {
  return {
    traces: tracing.enabled ? tracing.destinations : [],
    metrics: metrics.enabled ? metrics.destinations : [],
    logs: logging.destinations,
  };
}

export function destinationsOfGuests(options: TelemetryOptions): Destinations {
  const { destinations, guestDestinations = destinations } = options.metrics;
  return enabledDestinations({ ...options, metrics: { ...options.metrics, destinations: guestDestinations } });
}

/** @throws BlixardError CONFIG_INVALID */
export function createRoutes(destinations: Destinations, options: RoutesOptions): Routes {
  const spools: SignalSpool[] = [];
  const all = otlpSignals.flatMap((signal) => {
    const targets = targetsOf(signal, destinations[signal], options.owner);
    const spool = createSpool(signal, targets, options);
    if (spool !== undefined) spools.push(spool);
    return targets.map((target) => createDestinationRoute(target, options, spool?.placeOf(target.destination)));
  });
  const tidying = options.tasks.repeat({ name: "telemetry_export", clock: options.clock }, async () => {
    for (const spool of spools) await spool.tidy();
    return spools.length === 0 ? "done" : MAXIMUM_AGE_MS;
  });
  return {
    all,
    start() {
      tidying.start();
      for (const route of all) route.start();
    },
    async flush() {
      for (const { sender } of all) sender.hurry();
      await Promise.all(all.map((route) => route.stopReplay()));
    },
    abort() {
      for (const { sender } of all) sender.abort();
    },
    async close() {
      for (const { sender } of all) sender.close();
      await tidying.stop();
      await Promise.all(all.map(async ({ folder }) => folder?.close()));
    },
  };
}

/** Two destinations with the same address (for example for two tenants) are distinguished by their number. */
function targetsOf(signal: OtlpSignal, destinations: readonly OtlpOptions[], owner: string | undefined): RouteTarget[] {
  const seen = new Map<string, number>();
  return destinations.map((otlp, index) => {
    const destination = resolveDestination(otlp, signal);
    const count = (seen.get(destination.display) ?? 0) + 1;
    seen.set(destination.display, count);
    const numbered = count === 1 ? destination.display : `${destination.display} #${count}`;
    const display = owner === undefined ? numbered : `${numbered} (${owner})`;
    return { signal, index, otlp, destination: { ...destination, display } };
  });
}

function createSpool(signal: OtlpSignal, targets: readonly RouteTarget[], { spool, ...options }: RoutesOptions) {
  if (spool === undefined || targets.length === 0) return undefined;
  if (signal === "metrics" && !spool.replayMetrics) return undefined;
  return createSignalSpool({
    ...options,
    directory: join(spool.directory, signal),
    signal,
    destinations: targets.map(({ destination }) => destination),
    maximumBytes: spool.maximumBytes,
    disk: systemDisk,
  });
}
