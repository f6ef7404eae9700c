/** Holds the series and the recent counts of one service, or of one VM in a service. They end with it. */
import * as z from "zod/mini";
import { httpServerRequestDuration } from "#gen/telemetry/metrics.ts";
import { addCount } from "#base/maps.ts";
import type { OwnerIdentity } from "#model/telemetry/vm-attributes.ts";
import { recentUsage } from "#model/usage.ts";
import type {
  AttributesOf,
  BoundAttributesOf,
  CounterCell,
  HistogramCell,
  MetricDescriptor,
  Metrics,
  UpDownCounterCell,
} from "#telemetry/port.ts";
import { errorTypeOf, type RequestKind } from "../proxy/request-record.ts";
import { TrafficRing } from "./traffic-ring.ts";

export interface TallySubject {
  readonly "blixard.project.name": string;
  readonly "blixard.service.name": string;
  readonly "blixard.vm.id"?: string;
  readonly "blixard.vm.name"?: string;
}

export interface TallyOptions {
  readonly metrics: Metrics;
  /** The number of histograms that each project has. All tallies share it. */
  readonly histogramCounts: Map<string, number>;
  readonly saved: SavedTally | undefined;
  /** Its VM is a member of this group. */
  readonly group?: OwnerIdentity | undefined;
}

export const savedTallySchema = z.object({ totals: z.record(z.string(), z.number()), rings: z.array(z.string()) });
export type SavedTally = z.output<typeof savedTallySchema>;

export type LevelMetric = MetricDescriptor & { readonly instrument: "updowncounter" };
type OwnAttributes<D extends MetricDescriptor> = Omit<AttributesOf<D>, keyof TallySubject>;

/** Clients choose methods, and guests choose statuses. Beyond these numbers of histograms, only the result is kept. */
export const histogramLimits = { tally: 32, project: 1000 } as const;

/** A counter that knows its total, so that the next daemon can continue it. */
export class KeptCounter {
  readonly cell: CounterCell;
  total: number;

  constructor(cell: CounterCell, inherited = 0) {
    this.cell = cell;
    this.total = inherited;
    if (inherited > 0) cell.inherit(inherited);
  }

  add(amount: number): void {
    this.total += amount;
    this.cell.add(amount);
  }
}

export class Tally {
  readonly subject: TallySubject;
  readonly group: OwnerIdentity | undefined;
  readonly ring: TrafficRing;
  readonly #shared: Pick<TallyOptions, "metrics" | "histogramCounts">;
  readonly #savedTotals: SavedTally["totals"];
  readonly #counters = new Map<string, KeptCounter>();
  readonly #histograms = new Map<string, HistogramCell>();
  readonly #levels = new Map<LevelMetric, { readonly cell: UpDownCounterCell; value: number }>();

  constructor(subject: TallySubject, { saved, group, ...shared }: TallyOptions) {
    this.group = group;
    this.subject = subject;
    this.ring = new TrafficRing(recentUsage, saved?.rings[0]);
    this.#shared = shared;
    this.#savedTotals = saved?.totals ?? {};
  }

  counter<D extends MetricDescriptor & { instrument: "counter" }>(metric: D, own: OwnAttributes<D>): KeptCounter {
    const key = [metric.name, ...Object.values(own)].join(" ");
    return this.#counters.getOrInsertComputed(
      key,
      () => new KeptCounter(this.#bind(metric, own), this.#savedTotals[key]),
    );
  }

  histogram(kind: RequestKind): HistogramCell {
    const { histogramCounts } = this.#shared;
    const project = this.subject["blixard.project.name"];
    const exact = {
      "http.request.method": kind.method,
      "url.scheme": kind.scheme,
      "http.response.status_code": kind.status,
      "rpc.status_code": kind.grpcStatus,
      "error.type": errorTypeOf(kind),
    };
    const rough = {
      "http.request.method": "_OTHER",
      "url.scheme": kind.scheme,
      "error.type": exact["error.type"] && kind.result,
    } as const;
    const hasRoom =
      this.#histograms.size < histogramLimits.tally && (histogramCounts.get(project) ?? 0) < histogramLimits.project;
    const own = hasRoom || this.#histograms.has(JSON.stringify(exact)) ? exact : rough;
    return this.#histograms.getOrInsertComputed(JSON.stringify(own), () => {
      addCount(histogramCounts, project, 1);
      return this.#bind(httpServerRequestDuration, own);
    });
  }

  /** Sets the numbers of what is in progress. Those that are missing become 0. */
  setLevels(values: ReadonlyMap<LevelMetric, number>): void {
    for (const metric of values.keys()) {
      this.#levels.getOrInsertComputed(metric, () => ({ cell: this.#bind(metric, {}), value: 0 }));
    }
    for (const [metric, level] of this.#levels) {
      const value = values.get(metric) ?? 0;
      level.cell.add(value - level.value);
      level.value = value;
    }
  }

  get inProgress(): number {
    return this.#levels.values().reduce((sum, { value }) => sum + value, 0);
  }

  save(): SavedTally {
    const totals = Object.fromEntries(this.#counters.entries().map(([key, { total }]) => [key, total]));
    return { totals: { ...this.#savedTotals, ...totals }, rings: [this.ring.save()] };
  }

  remove(): void {
    for (const { cell } of [...this.#counters.values(), ...this.#levels.values()]) cell.remove();
    for (const cell of this.#histograms.values()) cell.remove();
    addCount(this.#shared.histogramCounts, this.subject["blixard.project.name"], -this.#histograms.size);
  }

  #bind<D extends MetricDescriptor>(metric: D, own: OwnAttributes<D>) {
    return this.#shared.metrics.bind(metric, { ...this.subject, ...own } as unknown as BoundAttributesOf<D>);
  }
}
