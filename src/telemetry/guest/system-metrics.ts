/** A guest's load, memory and file systems as an export request, with the names of the semantic conventions. Pure. */
import {
  systemFilesystemLimit,
  systemFilesystemUsage,
  systemMemoryLimit,
  systemMemoryLinuxAvailable,
  systemMemoryUsage,
  vmLoad,
} from "#gen/telemetry/metrics.ts";
import type { SpanAttributes } from "#model/telemetry/recorded-span.ts";
import type { SystemFigures } from "../guest-port.ts";
import { writeAttributes } from "../otlp/encode/encode-common.ts";
import { NO_RECORDED_VALUE } from "../otlp/encode/encode-points.ts";
import type { EncodedRequest } from "../otlp/encode/encoded-request.ts";
import type { ProtobufWriter } from "../otlp/encode/protobuf-writer.ts";
import { encodeRequest, type ItemOrigin } from "../otlp/request-queue.ts";
import type { AttributesOf, MetricDescriptor } from "../port.ts";

export interface SystemMetricsOptions extends ItemOrigin {
  /** The host's Unix time in ms. */
  readonly startTimeMs: number;
  readonly timeMs: number;
  /** The points have no values, and end their series. */
  readonly isEnd: boolean;
}

interface Point {
  readonly metric: MetricDescriptor;
  readonly value: number;
  readonly attributes: SpanAttributes;
}

const CUMULATIVE = 2;

export function encodeSystemMetrics(figures: SystemFigures, options: SystemMetricsOptions): EncodedRequest {
  const points = pointsOf(figures);
  const write = (writer: ProtobufWriter, field: number): void => {
    for (const [metric, own] of Map.groupBy(points, (each) => each.metric))
      writeMetric(writer, field, metric, own, options);
  };
  return { bytes: encodeRequest({ originOf: () => options, write }, points), items: points.length };
}

function pointsOf({ load, memory, fileSystems }: SystemFigures): Point[] {
  return [
    point(vmLoad, load[0], { "blixard.vm.load_period": "1m" }),
    point(vmLoad, load[1], { "blixard.vm.load_period": "5m" }),
    point(vmLoad, load[2], { "blixard.vm.load_period": "15m" }),
    point(systemMemoryLimit, memory.totalBytes, {}),
    point(systemMemoryUsage, memory.totalBytes - memory.availableBytes, { "system.memory.state": "used" }),
    point(systemMemoryLinuxAvailable, memory.availableBytes, {}),
    ...fileSystems.flatMap(({ device, type, mountPoint, totalBytes, usedBytes, availableBytes }) => {
      const which = {
        "system.device.name": device,
        "system.filesystem.type": type,
        "system.filesystem.mountpoint": mountPoint,
      };
      const reservedBytes = totalBytes - usedBytes - availableBytes;
      return [
        point(systemFilesystemLimit, totalBytes, which),
        point(systemFilesystemUsage, usedBytes, { ...which, "system.filesystem.state": "used" }),
        point(systemFilesystemUsage, availableBytes, { ...which, "system.filesystem.state": "free" }),
        point(systemFilesystemUsage, reservedBytes, { ...which, "system.filesystem.state": "reserved" }),
      ];
    }),
  ];
}

function point<D extends MetricDescriptor>(metric: D, value: number, attributes: AttributesOf<D>): Point {
  return { metric, value: Math.max(0, value), attributes: attributes as SpanAttributes };
}

/** Field numbers: opentelemetry/proto/metrics/v1. */
function writeMetric(
  writer: ProtobufWriter,
  field: number,
  { name, brief, unit, instrument }: MetricDescriptor,
  points: readonly Point[],
  { startTimeMs, timeMs, isEnd }: SystemMetricsOptions,
): void {
  const metric = writer.begin(field);
  writer.string(1, name);
  writer.string(2, brief);
  writer.string(3, unit);
  const data = writer.begin(instrument === "gauge" ? 5 : 7);
  for (const { value, attributes } of points) {
    const mark = writer.begin(1);
    writer.integer64(2, startTimeMs * 1e6);
    writer.integer64(3, timeMs * 1e6);
    if (isEnd) writer.uint(8, NO_RECORDED_VALUE);
    else writer.double(4, value);
    writeAttributes(writer, 7, attributes);
    writer.end(mark);
  }
  if (instrument !== "gauge") writer.uint(2, CUMULATIVE);
  writer.end(data);
  writer.end(metric);
}
