/** Finds the points about served requests in a stamped export of metrics, and gives them one form. Pure. */
import { hash } from "node:crypto";
import { fromBinary } from "@bufbuild/protobuf";
import {
  AggregationTemporality,
  ExponentialHistogramDataPointSchema,
  HistogramDataPointSchema,
  NumberDataPointSchema,
} from "#gen/otlp/opentelemetry/proto/metrics/v1/metrics_pb.ts";
import { bucketOfDuration, DURATION_BUCKETS, LEAST_SLOW_MS } from "#model/group/request-counts.ts";
import { WireReader } from "../../otlp/encode/wire-reader.ts";
import { fieldOf, readServedRequest, type ServedRequest, smallIntegerOf } from "./served-request.ts";

export interface RequestPoint {
  /** The points of one metric of one process share it. */
  readonly instrument: string;
  readonly series: string;
  readonly isDelta: boolean;
  readonly startTimeMs: number;
  readonly timeMs: number;
  readonly served: ServedRequest;
  readonly requests: number;
  /** Undefined: the point is not a histogram, and has the requests in progress. */
  readonly durations: readonly number[] | undefined;
  readonly durationSumMs: number;
}

/** A library may send both names of a histogram. Then only the first one counts. */
const histogramNames = [
  ["http.server.request.duration", "http.server.duration"],
  ["rpc.server.call.duration", "rpc.server.duration"],
] as const;
const IN_PROGRESS = "http.server.active_requests";
const wantedNames: ReadonlySet<string> = new Set([...histogramNames.flat(), IN_PROGRESS]);
const unitsMs = new Map(Object.entries({ s: 1000, ms: 1, us: 1e-3, ns: 1e-6 }));

/** The numbers of the fields of `Metric`, and of the attributes in their points. */
const sumForm = { field: 7, attributes: 7, read: readSum };
const histogramForms = [
  { field: 9, attributes: 9, read: readHistogram },
  { field: 10, attributes: 1, read: readExponential },
];
/** The 160 buckets of an exponential histogram fit many times. */
const MAXIMUM_POINT_BYTES = 16 * 1024;

export function* readRequestPoints(request: Buffer): Generator<RequestPoint> {
  for (const groups = new WireReader(request); groups.find(1);) {
    const resource = digestOf(fieldOf(groups, 1)?.text("latin1") ?? "");
    const found: { readonly name: string; readonly scope: string; readonly metric: WireReader }[] = [];
    for (const scopes = groups.message(); scopes.find(2);) {
      const scope = digestOf(resource + (fieldOf(scopes, 1)?.text("latin1") ?? ""));
      for (const metrics = scopes.message(); metrics.find(2);) {
        const name = fieldOf(metrics, 1)?.text("latin1") ?? "";
        if (wantedNames.has(name)) found.push({ name, scope, metric: copyOf(metrics) });
      }
    }
    const names = new Set(found.map(({ name }) => name));
    for (const { name, scope, metric } of found) {
      const newer = histogramNames.find(([, old]) => old === name)?.[0];
      if (newer !== undefined && names.has(newer)) continue;
      const unitMs = unitsMs.get(fieldOf(metric, 3)?.text() ?? "") ?? (newer === undefined ? 1000 : 1);
      yield* pointsOf(metric, name === IN_PROGRESS ? [sumForm] : histogramForms, scope + name, unitMs);
    }
  }
}

function* pointsOf(metric: WireReader, forms: typeof histogramForms, key: string, unitMs: number) {
  for (const { field, attributes, read } of forms) {
    const data = fieldOf(metric, field);
    if (data === undefined) continue;
    const isDelta = smallIntegerOf(fieldOf(data, 2)) === AggregationTemporality.DELTA.valueOf();
    for (const point = data.message(); point.find(1);) {
      if (point.end - point.start > MAXIMUM_POINT_BYTES) continue;
      const [startTimeMs = 0, timeMs = 0] = [fieldOf(point, 2)?.timeMs(), fieldOf(point, 3)?.timeMs()];
      // The start tells a program from the one that it has replaced, and from workers with the same resource.
      const instrument = `${key} ${startTimeMs}`;
      const labels: string[] = [];
      for (const list = point.message(); list.find(attributes);) labels.push(list.text("latin1"));
      const series = digestOf(instrument + labels.toSorted().join(""));
      const served = readServedRequest(point, attributes);
      yield { instrument, series, isDelta, startTimeMs, timeMs, served, ...read(point.value(), unitMs) };
    }
  }
}

type Values = Pick<RequestPoint, "requests" | "durations" | "durationSumMs">;

function readSum(bytes: Buffer): Values {
  return {
    requests: Number(fromBinary(NumberDataPointSchema, bytes).value.value) || 0,
    durations: undefined,
    durationSumMs: 0,
  };
}

function readHistogram(bytes: Buffer, unitMs: number): Values {
  const { count, sum = 0, bucketCounts, explicitBounds } = fromBinary(HistogramDataPointSchema, bytes);
  const lowerMsOf = (index: number): number => (index === 0 ? 0 : (explicitBounds[index - 1] ?? Infinity) * unitMs);
  return { requests: Number(count), durationSumMs: sum * unitMs, durations: toOwnBuckets(bucketCounts, lowerMsOf) };
}

function readExponential(bytes: Buffer, unitMs: number): Values {
  const { count, sum = 0, scale, zeroCount, positive } = fromBinary(ExponentialHistogramDataPointSchema, bytes);
  const { offset = 0, bucketCounts = [] } = positive ?? {};
  const durations = toOwnBuckets(bucketCounts, (index) => 2 ** ((offset + index) / 2 ** scale) * unitMs);
  return {
    requests: Number(count),
    durationSumMs: sum * unitMs,
    durations: durations.with(0, (durations[0] ?? 0) + Number(zeroCount)),
  };
}

/** A request counts as the fastest that it can have been. A bucket that is too wide to tell is left out. */
function toOwnBuckets(counts: readonly bigint[], lowerMsOf: (index: number) => number): number[] {
  const durations = Array.from({ length: DURATION_BUCKETS }, () => 0);
  for (const [index, count] of counts.entries()) {
    const [lowerMs, upperMs] = [lowerMsOf(index), lowerMsOf(index + 1)];
    if (upperMs === Infinity ? lowerMs === 0 : upperMs > Math.max(LEAST_SLOW_MS, 5 * lowerMs)) continue;
    const bucket = bucketOfDuration(lowerMs * 1.0001);
    durations[bucket] = (durations[bucket] ?? 0) + Number(count);
  }
  return durations;
}

/** Returns a reader that stays at the current field. */
function copyOf({ bytes, tagStart, end }: WireReader): WireReader {
  const copy = new WireReader(bytes, tagStart, end);
  copy.next();
  return copy;
}

function digestOf(text: string): string {
  return hash("sha256", text, "base64");
}
