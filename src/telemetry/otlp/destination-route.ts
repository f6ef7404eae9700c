/**
 * The route of one signal to one destination: a sender and, if telemetry is buffered on disk, the spool and its replay.
 * Destinations share nothing, so a slow one does not delay others.
 */
import {
  telemetrySpoolDropped,
  telemetrySpoolItemCount,
  telemetrySpoolLimit,
  telemetrySpoolReplayed,
  telemetrySpoolUsage,
} from "#gen/telemetry/metrics.ts";
import { type Clock, isWithinLast } from "#base/clock.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import type { SpanScope } from "#model/telemetry/recorded-span.ts";
import type { OtlpOptions, SpoolOptions } from "../telemetry-options.ts";
import { startReplay } from "./spool/replay.ts";
import type { SpoolPlace } from "./spool/signal-spool.ts";
import { createSpoolFolder, type SpoolFolder } from "./spool/spool-folder.ts";
import type { Destination, OtlpSignal } from "./destination.ts";
import type { SpoolUsage } from "./destination-status.ts";
import { createExporterSignals, type ExporterSignals, type ExporterSignalsOptions } from "./exporter-signals.ts";
import { createSignalSender, createTransport, type SignalSender } from "./signal-sender.ts";
import type { Transport } from "./send-outcome.ts";

export interface RouteTarget {
  readonly signal: OtlpSignal;
  /** Index among the signal's destinations. */
  readonly index: number;
  readonly otlp: OtlpOptions;
  readonly destination: Destination;
}

export interface DestinationRoute extends RouteTarget {
  readonly transport: Transport;
  readonly sender: SignalSender;
  readonly signals: ExporterSignals;
  /** Undefined: nothing is stored on disk. */
  readonly folder: SpoolFolder | undefined;
  /** Starts to send what an earlier process left. */
  start(): void;
  /** Stops sending buffered data. */
  stopReplay(): Promise<void>;
}

export interface RoutesOptions extends Pick<
  ExporterSignalsOptions,
  "metrics" | "stderrLogger" | "logger" | "onExported"
> {
  /** Absent: undelivered data waits in memory. */
  readonly spool?: SpoolOptions | undefined;
  readonly scope: SpanScope;
  readonly clock: Clock;
  readonly tasks: Tasks;
  /** Whose data the routes carry, if not the node's. It becomes part of their names. */
  readonly owner?: string;
}

/** A stored request that always fails delays new ones for at most this long. */
const KEEP_ORDER_MS = 3_600_000;

export function createDestinationRoute(
  target: RouteTarget,
  options: RoutesOptions,
  place?: SpoolPlace,
): DestinationRoute {
  const { destination, signal } = target;
  const { clock, tasks, metrics, scope } = options;
  const now = (): number => clock.now();
  const signals = createExporterSignals({ ...options, ...target, now });
  const where = { "blixard.telemetry.destination": destination.display, "blixard.telemetry.signal": signal };
  const folder = place && createFolder(place);
  // Many backends refuse points that are older than their newest. Guests can send more than a replay delivers.
  const keepsOrder = signal === "metrics" && options.owner === undefined;
  const mustFollowStored = (): boolean =>
    keepsOrder && isWithinLast(KEEP_ORDER_MS, folder?.usage().oldestMs ?? -Infinity, now());
  const transport = createTransport(destination, signal, `${scope.name}/${scope.version}`);
  const { random } = Math;
  const sender = createSignalSender({ transport, signals, clock, random, keep: folder?.append, mustFollowStored });
  let replay: Repetition | undefined;

  function countDropped(items: number, errorType: string): void {
    metrics.bind(telemetrySpoolDropped, { ...where, "error.type": errorType }).add(items);
  }

  function createFolder(own: SpoolPlace): SpoolFolder {
    let reported: SpoolUsage = { bytes: 0, limitBytes: 0, items: 0 };
    return createSpoolFolder({
      ...own,
      clock,
      onLost(items, reason) {
        countDropped(items, reason);
        sender.abandon(items, reason);
      },
      onProblem: (error) =>
        options.stderrLogger.warn(`cannot keep ${signal} for ${destination.display} on disk`, where, error),
      onUsage(usage) {
        metrics.bind(telemetrySpoolUsage, where).add(usage.bytes - reported.bytes);
        metrics.bind(telemetrySpoolLimit, where).add(usage.limitBytes - reported.limitBytes);
        metrics.bind(telemetrySpoolItemCount, where).add(usage.items - reported.items);
        reported = usage;
      },
    });
  }

  function start(): void {
    if (folder === undefined) return;
    tasks.run({ name: "telemetry_export" }, async () => {
      await folder.open();
      const { oldestMs } = folder.usage();
      if (oldestMs !== undefined) signals.waitingSince(oldestMs);
    });
    const replayed = metrics.bind(telemetrySpoolReplayed, where);
    const onReplayed = (items: number): void => replayed.add(items);
    replay = startReplay({ folder, sender, clock, tasks, random, onReplayed, onGivenUp: countDropped });
  }

  return { ...target, transport, sender, signals, folder, start, stopReplay: async () => replay?.stop() };
}
