/** Keeps a tally for each service of the proxy and for each of its VMs. */
import { edgeRequests } from "#gen/telemetry/metrics.ts";
import type { NetworkMember, NetworkRoute } from "#model/network/network.ts";
import {
  countOf,
  memberFailures,
  memberResults,
  RECENT_TRAFFIC_MS,
  type RecentRequests,
  serviceResults,
  type ServiceTraffic,
  sumTraffic,
  trafficFigures,
} from "#model/network/traffic.ts";
import { joinRings, readRing } from "#model/earlier-rings.ts";
import { type Charts, olderUsage, recentUsage, usageStepTimes } from "#model/usage.ts";
import type { Metrics } from "#telemetry/port.ts";
import type { Listener } from "../proxy/proxy-names.ts";
import { type SavedTally, Tally } from "./tally.ts";
import { TrafficChart } from "./traffic-chart.ts";
import { COLUMNS, type TrafficRing } from "./traffic-ring.ts";

export interface TrafficService {
  readonly id: string;
  readonly name: string;
  readonly project: string;
  /** The VMs that get new requests. */
  readonly members: readonly { readonly id: string }[];
  /** Its published TCP ports. */
  readonly listeners: readonly Listener[];
  readonly routes: readonly Pick<NetworkRoute, "name" | "host" | "path" | "protocol">[];
}

export interface CountedService {
  service: TrafficService;
  /** Its ring includes the VMs. Its series have only what belongs to none of them. */
  readonly tally: Tally;
  readonly chart: TrafficChart;
  /** Its backends for HTTP/2 from which an answer has come. */
  readonly http2Backends: Set<string>;
  /** A VM stays until it is deleted: the counts of one that has dropped out matter most. */
  readonly members: Map<string, Tally>;
  /** The last request that one of its VMs has failed, and that has a span. */
  lastFailure?: { readonly traceId: string; readonly vmId: string };
}

export interface TalliesOptions {
  readonly metrics: Metrics;
  readonly charts?: Charts | undefined;
  /** Undefined: the VM no longer exists. */
  readonly findVm: (vmId: string) => Pick<NetworkMember, "name" | "owner"> | undefined;
}

export type ServiceTallies = ReturnType<typeof createServiceTallies>;
/** The keys are `SERVICE_ID` and `SERVICE_ID VM_ID`. */
export type SavedTallies = Readonly<Record<string, SavedTally>>;

export function createServiceTallies({ metrics, charts, findVm }: TalliesOptions) {
  const services = new Map<string, CountedService>();
  const shared = { metrics, histogramCounts: new Map<string, number>() };

  function memberOf({ tally, members }: CountedService, vmId: string, saved?: SavedTally): Tally | undefined {
    const { name, owner } = findVm(vmId) ?? {};
    if (name === undefined) return undefined;
    return members.getOrInsertComputed(vmId, () => {
      const subject = { ...tally.subject, "blixard.vm.id": vmId, "blixard.vm.name": name };
      const group = owner?.kind === "group" ? owner : undefined;
      return new Tally(subject, { ...shared, saved, group });
    });
  }

  function add(service: TrafficService, saved: SavedTally | undefined): CountedService {
    const subject = { "blixard.project.name": service.project, "blixard.service.name": service.name };
    return {
      service,
      tally: new Tally(subject, { ...shared, saved }),
      chart: withEarlierCounts(new TrafficChart(charts, service), saved),
      members: new Map(),
      http2Backends: new Set(),
    };
  }

  function removeOthers(ids: ReadonlySet<string>): void {
    for (const [id, { tally, chart, members }] of services) {
      for (const [vmId, member] of members) {
        if (ids.has(id) && findVm(vmId) !== undefined) continue;
        member.remove();
        members.delete(vmId);
      }
      if (ids.has(id)) continue;
      chart.flush();
      tally.remove();
      services.delete(id);
    }
  }

  /** Prometheus would miss the first failures of a series that begins with them. */
  function beginAtZero(counted: CountedService): void {
    for (const { id } of counted.service.members) memberOf(counted, id);
    for (const tally of [counted.tally, ...counted.members.values()]) {
      for (const result of tally === counted.tally ? serviceResults : memberResults) {
        tally.counter(edgeRequests, { "blixard.edge.request.result": result });
      }
    }
  }

  return {
    services: services as ReadonlyMap<string, CountedService>,
    memberOf,
    update(all: readonly TrafficService[], saved: SavedTallies = {}): void {
      // A new service may have the name, and so the series, of one that is gone.
      removeOthers(new Set(all.map(({ id }) => id)));
      for (const service of all) {
        services.getOrInsertComputed(service.id, (id) => add(service, saved[id])).service = service;
      }
      for (const [key, tally] of Object.entries(saved)) {
        const [serviceId = "", vmId] = key.split(" ");
        const counted = services.get(serviceId);
        if (counted !== undefined && vmId !== undefined) memberOf(counted, vmId, tally);
      }
      for (const counted of services.values()) if (counted.service.routes.length > 0) beginAtZero(counted);
    },
    flushCharts(): void {
      for (const { chart } of services.values()) chart.flush();
    },
    save(): SavedTallies {
      const saved: Record<string, SavedTally> = {};
      for (const [id, { tally, members }] of services) {
        saved[id] = tally.save();
        for (const [vmId, member] of members) saved[`${id} ${vmId}`] = member.save();
      }
      return saved;
    },
  };
}

/** Version 0.1.0 saved the chart as a second ring. */
function withEarlierCounts(chart: TrafficChart, saved: SavedTally | undefined): TrafficChart {
  const [recent = "", older] = saved?.rings ?? [];
  if (older === undefined) return chart;
  const ofRecent = readRing(Buffer.from(recent, "base64"), recentUsage, COLUMNS).points;
  for (const { timeMs, sums } of joinRings(
    ofRecent,
    readRing(Buffer.from(older, "base64"), olderUsage, COLUMNS).points,
  )) {
    for (const [column, count] of sums.entries()) chart.add(timeMs, column, count);
  }
  return chart;
}

/** Returns the histories in which an event of the service, or of one of its VMs, counts. */
export function ringsOf(
  { tally, chart }: CountedService,
  member: Tally | undefined,
): readonly Pick<TrafficRing, "add">[] {
  return [chart, tally.ring, ...(member === undefined ? [] : [member.ring])];
}

/** Adds up the VMs, because the service's own ring also has the failures of versions that are gone. */
export function recentRequestsOf(
  { service, members, lastFailure }: CountedService,
  nowMs: number,
): RecentRequests | undefined {
  const timesMs = usageStepTimes(RECENT_TRAFFIC_MS, nowMs).toReversed();
  const points = Map.groupBy(
    members.values().flatMap(({ ring }) => ring.read(timesMs)),
    ({ timeMs }) => timeMs,
  );
  if (points.size === 0) return undefined;
  const steps = timesMs.map((timeMs) => sumTraffic(points.get(timeMs) ?? []));
  return {
    serviceId: service.id,
    // A client that has left says nothing about the answer.
    requests: steps.map((step) => countOf(step, ["answered", ...memberFailures])),
    failures: steps.map((step) => countOf(step, memberFailures)),
    failedTraceId: lastFailure?.traceId ?? "",
    failedVmId: lastFailure?.vmId ?? "",
  };
}

export async function trafficOf(
  { tally, chart, members }: CountedService,
  historyMs: number,
  nowMs: number,
): Promise<ServiceTraffic> {
  const recentOf = ({ ring }: Tally) => sumTraffic(ring.read(usageStepTimes(RECENT_TRAFFIC_MS, nowMs)));
  const ofMembers = members.values().map((member) => ({
    vmName: member.subject["blixard.vm.name"] ?? "",
    recent: recentOf(member),
    inProgress: member.inProgress,
  }));
  return {
    recent: recentOf(tally),
    members: [...ofMembers.filter(({ recent, inProgress }) => countOf(recent, trafficFigures) + inProgress > 0)],
    points: await chart.read(historyMs),
  };
}
