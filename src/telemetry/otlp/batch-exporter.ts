/**
 * The queue for finished spans (or log records) before export. It is limited in items and bytes, and sends batches one
 * after the other. If a collector is slow or down, the queue fills, and then items are dropped and counted. The node is
 * never blocked.
 */
import {
  otelSdkProcessorLogProcessed,
  otelSdkProcessorLogQueueCapacity,
  otelSdkProcessorLogQueueSize,
  otelSdkProcessorSpanProcessed,
  otelSdkProcessorSpanQueueCapacity,
  otelSdkProcessorSpanQueueSize,
} from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import type { Metrics } from "../port.ts";
import type { BatchOptions } from "../telemetry-options.ts";
import type { RequestLimits } from "./encode/encoded-request.ts";
import { type ItemEncoding, RequestQueue } from "./request-queue.ts";
import type { SignalSender } from "./signal-sender.ts";

export interface BatchExporter<T> {
  /** `reserved`: these items may use a small reserve in a full queue. */
  enqueue(item: T, reserved?: boolean): void;
  /** Sends all queued items. Resolves when all are sent, stored or lost. */
  flush(): Promise<void>;
  /** Number of queued items. */
  readonly queued: number;
}

export interface BatchLimits {
  readonly maximumQueuedItems: number;
  readonly maximumQueuedBytes: number;
  readonly maximumBatchItems: number;
  /** Maximum time that an item waits for its batch to fill. */
  readonly batchDelayMs: number;
  /** A batch is dropped if it can be neither delivered nor stored on disk for this long. */
  readonly retryForMs: number;
}

export const defaultBatchLimits: BatchLimits = batchLimitsOf();

/** Records about losses must not be lost for the same reason. */
const RESERVED_ITEMS = 16;

/** A batch that is larger than the queue could never fill. */
export function batchLimitsOf(batch: BatchOptions = {}): BatchLimits {
  const limits = { ...telemetryDefaults.batch, ...batch };
  return {
    maximumQueuedItems: limits.maximumQueueItems,
    maximumQueuedBytes: 48 * 1024 * 1024,
    maximumBatchItems: Math.min(limits.maximumBatchItems, limits.maximumQueueItems),
    batchDelayMs: limits.scheduleDelayMs,
    retryForMs: limits.exportTimeoutMs,
  };
}

/** Callbacks for metrics about the queue. */
export interface BatchSignals {
  /** Items left the queue and were passed to the sender. */
  processed(items: number): void;
  /** Items were dropped because the queue was full. */
  dropped(items: number): void;
  queued(change: number): void;
}

export interface BatchExporterOptions<T> {
  readonly sender: Pick<SignalSender, "accepts" | "deliver" | "abandon">;
  readonly encoding: ItemEncoding<T>;
  readonly requestLimits?: RequestLimits | undefined;
  readonly signals: BatchSignals;
  readonly clock: Clock;
  readonly tasks: Tasks;
  readonly limits?: BatchLimits;
}

export function createBatchExporter<T>(options: BatchExporterOptions<T>): BatchExporter<T> {
  const { sender, signals, clock } = options;
  const limits = options.limits ?? defaultBatchLimits;
  const queue = new RequestQueue(options.encoding, options.requestLimits, limits.maximumBatchItems);
  let waiting: AbortController | undefined;
  let draining: Promise<void> | undefined;

  /** Returns whether the item was added. Otherwise, it is counted as lost. */
  function add(item: T): boolean {
    try {
      if (queue.add(item)) return true;
      sender.abandon(1, "too_large");
    } catch (error) {
      sender.abandon(1, "encoding_failed", error);
    }
    signals.processed(1);
    return false;
  }

  /**
   * Sends what is queued now, and batches that become full meanwhile. Without this limit, every response would trigger
   * another small request.
   */
  async function drain(): Promise<void> {
    let due = queue.items;
    while (due > 0 || queue.hasCompleteRequest) {
      const request = queue.take();
      if (request === undefined) return;
      due -= request.items;
      signals.queued(-request.items);
      signals.processed(request.items);
      await sender.deliver(request, limits.retryForMs);
    }
  }

  function start(): void {
    waiting?.abort();
    waiting = undefined;
    draining ??= options.tasks.run({ name: "telemetry_export" }, drain).ended.finally(() => {
      draining = undefined;
      if (queue.items > 0) schedule();
    });
  }

  function schedule(): void {
    if (draining !== undefined) return;
    if (queue.hasCompleteRequest) start();
    else if (waiting === undefined) {
      waiting = new AbortController();
      clock.delay(limits.batchDelayMs, waiting.signal).then(start, () => {
        // Sent by another call in the meantime.
      });
    }
  }

  return {
    enqueue(item, reserved = false) {
      if (!sender.accepts()) return;
      const isFull = queue.items >= limits.maximumQueuedItems || queue.bytes >= limits.maximumQueuedBytes;
      if (isFull && !(reserved && queue.items < limits.maximumQueuedItems + RESERVED_ITEMS)) {
        signals.dropped(1);
        return;
      }
      if (!add(item)) return;
      signals.queued(1);
      schedule();
    },
    async flush() {
      while (queue.items > 0 || draining !== undefined) {
        start();
        await draining;
      }
    },
    get queued() {
      return queue.items;
    },
  };
}

const processorMetrics = {
  span: {
    processed: otelSdkProcessorSpanProcessed,
    queueSize: otelSdkProcessorSpanQueueSize,
    queueCapacity: otelSdkProcessorSpanQueueCapacity,
  },
  log: {
    processed: otelSdkProcessorLogProcessed,
    queueSize: otelSdkProcessorLogQueueSize,
    queueCapacity: otelSdkProcessorLogQueueCapacity,
  },
} as const;

/** `otel.sdk.processor.span.*` or `.log.*`. */
export function createBatchSignals(
  metrics: Metrics,
  kind: keyof typeof processorMetrics,
  index = 0,
  limits: BatchLimits = defaultBatchLimits,
): BatchSignals {
  const type = `batching_${kind}_processor`;
  const processor = { "otel.component.type": type, "otel.component.name": `${type}/${index}` };
  const descriptors = processorMetrics[kind];
  const processed = metrics.bind(descriptors.processed, processor);
  const dropped = metrics.bind(descriptors.processed, { ...processor, "error.type": "queue_full" });
  const queueSize = metrics.bind(descriptors.queueSize, processor);
  metrics.bind(descriptors.queueCapacity, processor).add(limits.maximumQueuedItems);
  return {
    processed: (items) => processed.add(items),
    dropped: (items) => dropped.add(items),
    queued: (change) => queueSize.add(change),
  };
}
