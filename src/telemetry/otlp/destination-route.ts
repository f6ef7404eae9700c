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
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import type { Metrics } from "../port.ts";
import { startReplay, type Replay } from "./spool/replay.ts";
import type { SpoolPlace } from "./spool/signal-spool.ts";
import { createSpoolFolder, type SpoolFolder } from "./spool/spool-folder.ts";
import type { OtlpSignal } from "./destination.ts";
import type { DestinationStatus, SpoolUsage } from "./destination-status.ts";
import { createExporterSignals, type ExporterSignals, type ExporterSignalsOptions } from "./exporter-signals.ts";
import { createSignalSender, type SignalSender, type SignalSenderTiming } from "./signal-sender.ts";
import type { SendOutcome, Transport } from "./send-outcome.ts";

export interface DestinationRoute {
  readonly sender: SignalSender;
  readonly signals: ExporterSignals;
  /** Starts to send what an earlier process left. */
  start(): void;
  /** Stops sending buffered data. */
  stopReplay(): Promise<void>;
  /** Resolves when everything was delivered, stored or lost. */
  close(): Promise<void>;
  status(queue: DestinationStatus["queue"]): DestinationStatus;
  /** Sends one request for the doctor over the existing connection. It is not counted. */
  tryOut(request: Uint8Array, abort: AbortSignal): Promise<SendOutcome>;
}

export interface DestinationRouteOptions extends Omit<ExporterSignalsOptions, "now"> {
  readonly index: number;
  readonly transport: Transport;
  /** Absent: nothing is stored on disk. */
  readonly spool?: SpoolPlace | undefined;
  /** New requests wait for the stored ones. */
  readonly keepsOrder?: boolean;
  readonly clock: Clock;
  readonly tasks: Tasks;
  readonly random: () => number;
  readonly timing?: SignalSenderTiming | undefined;
}

/** A stored request that always fails delays new ones for at most this long. */
const KEEP_ORDER_MS = 3_600_000;

export function createDestinationRoute(options: DestinationRouteOptions): DestinationRoute {
  const { destination, signal, clock, random, tasks } = options;
  const signals = createExporterSignals({ ...options, now: () => clock.now() });
  const where = { "blixard.telemetry.destination": destination.display, "blixard.telemetry.signal": signal };
  const { spool, metrics } = options;
  const spoolSignals = spool === undefined ? undefined : createSpoolSignals(metrics, where);
  const folder = spool === undefined ? undefined : createFolder(spool, spoolSignals);
  const mustFollowStored = (): boolean =>
    options.keepsOrder === true && (folder?.usage().oldestMs ?? -Infinity) > clock.now() - KEEP_ORDER_MS;
  const sender = createSignalSender({ ...options, signals, keep: folder?.append, mustFollowStored });
  let replay: Replay | undefined;

  function createFolder(place: SpoolPlace, own: SpoolSignals | undefined): SpoolFolder {
    return createSpoolFolder({
      ...place,
      now: () => clock.now(),
      onLost(items, reason) {
        own?.dropped(items, reason);
        sender.abandon(items, reason);
      },
      onProblem: (error) =>
        options.stderrLogger.warn(`cannot keep ${signal} for ${destination.display} on disk`, where, error),
      onUsage: (usage) => own?.usage(usage),
    });
  }

  async function noteLeftovers(leftBehind: SpoolFolder): Promise<void> {
    await leftBehind.open();
    const { oldestMs } = leftBehind.usage();
    if (oldestMs !== undefined) signals.waitingSince(oldestMs);
  }

  return {
    sender,
    signals,
    start() {
      if (folder === undefined || replay !== undefined) return;
      tasks.run({ name: "telemetry_export" }, () => noteLeftovers(folder));
      replay = startReplay({
        folder,
        sender,
        clock,
        tasks,
        random,
        backoff: options.timing?.backoff,
        onReplayed: (items) => spoolSignals?.replayed(items),
        onGivenUp: (items, errorType) => spoolSignals?.dropped(items, errorType),
      });
    },
    stopReplay: async () => replay?.stop(),
    tryOut: (request, abort) => options.transport.send(request, abort),
    async close() {
      options.transport.close();
      await folder?.close();
    },
    status: (queue) => ({
      destination: destination.display,
      signal,
      index: options.index,
      ...signals.current(),
      queue,
      spool: folder?.usage(),
    }),
  };
}

interface SpoolSignals {
  usage(usage: SpoolUsage): void;
  replayed(items: number): void;
  dropped(items: number, errorType: string): void;
}

function createSpoolSignals(
  metrics: Metrics,
  where: { readonly "blixard.telemetry.destination": string; readonly "blixard.telemetry.signal": OtlpSignal },
): SpoolSignals {
  const level = (cell: { add(value: number): void }): ((value: number) => void) => {
    let last = 0;
    return (value) => {
      cell.add(value - last);
      last = value;
    };
  };
  const bytes = level(metrics.bind(telemetrySpoolUsage, where));
  const limit = level(metrics.bind(telemetrySpoolLimit, where));
  const items = level(metrics.bind(telemetrySpoolItemCount, where));
  const replayed = metrics.bind(telemetrySpoolReplayed, where);
  return {
    usage(usage) {
      bytes(usage.bytes);
      limit(usage.limitBytes);
      items(usage.items);
    },
    replayed: (count) => replayed.add(count),
    dropped: (count, errorType) =>
      metrics.bind(telemetrySpoolDropped, { ...where, "error.type": errorType }).add(count),
  };
}
