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
import type { DestinationStatus } from "./destination-status.ts";
import type { RequestLimits } from "./encode/encoded-request.ts";
import { type ItemEncoding, RequestQueue } from "./request-queue.ts";
import type { SignalSender } from "./signal-sender.ts";

export interface BatchExporter<T> {
  /** `reserved`: these items may use a small reserve in a full queue. */
  enqueue(item: T, reserved?: boolean): void;
  /** Sends all queued items. Resolves when all are sent, stored or lost. */
  flush(): Promise<void>;
  usage(): DestinationStatus["queue"];
}

const MAXIMUM_QUEUED_BYTES = 48 * 1024 * 1024;
/** Records about losses must not be lost for the same reason. */
const RESERVED_ITEMS = 16;

export interface BatchExporterOptions<T> {
  readonly sender: Pick<SignalSender, "accepts" | "deliver" | "abandon">;
  readonly encoding: ItemEncoding<T>;
  readonly requestLimits?: RequestLimits | undefined;
  readonly kind: "span" | "log";
  /** Index among the signal's destinations. */
  readonly index: number;
  readonly metrics: Metrics;
  /** An item was dropped because the queue was full. */
  readonly onDropped?: () => void;
  readonly clock: Clock;
  readonly tasks: Tasks;
  readonly limits: BatchOptions | undefined;
}

export function createBatchExporter<T>(options: BatchExporterOptions<T>): BatchExporter<T> {
  const { sender, clock } = options;
  const limits = { ...telemetryDefaults.batch, ...options.limits };
  const cells = bindCells(options, limits.queueSize);
  // A batch that is larger than the queue could never fill.
  const queue = new RequestQueue(options.encoding, options.requestLimits, Math.min(limits.batchSize, limits.queueSize));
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
    cells.processed.add(1);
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
      cells.queued.add(-request.items);
      cells.processed.add(request.items);
      await sender.deliver(request, limits.exportTimeoutMs);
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
      clock.delay(limits.scheduleDelayMs, waiting.signal).then(start, () => {
        // Sent by another call in the meantime.
      });
    }
  }

  return {
    enqueue(item, reserved = false) {
      if (!sender.accepts()) return;
      const isFull = queue.items >= limits.queueSize || queue.bytes >= MAXIMUM_QUEUED_BYTES;
      if (isFull && !(reserved && queue.items < limits.queueSize + RESERVED_ITEMS)) {
        cells.dropped.add(1);
        options.onDropped?.();
        return;
      }
      if (!add(item)) return;
      cells.queued.add(1);
      schedule();
    },
    async flush() {
      while (queue.items > 0 || draining !== undefined) {
        start();
        await draining;
      }
    },
    usage: () => ({ items: queue.items, capacity: limits.queueSize }),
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
function bindCells<T>({ metrics, kind, index }: BatchExporterOptions<T>, capacity: number) {
  const type = `batching_${kind}_processor`;
  const processor = { "otel.component.type": type, "otel.component.name": `${type}/${index}` };
  const descriptors = processorMetrics[kind];
  metrics.bind(descriptors.queueCapacity, processor).add(capacity);
  return {
    processed: metrics.bind(descriptors.processed, processor),
    dropped: metrics.bind(descriptors.processed, { ...processor, "error.type": "queue_full" }),
    queued: metrics.bind(descriptors.queueSize, processor),
  };
}
