/** Keeps a tally for each service of the proxy and for each of its VMs. */
import { edgeRequests } from "#gen/telemetry/metrics.ts";
import type { NetworkMember, NetworkRoute } from "#model/network/network.ts";
import {
  countOf,
  memberResults,
  RECENT_TRAFFIC_MS,
  serviceResults,
  type ServiceTraffic,
  sumTraffic,
  trafficFigures,
} from "#model/network/traffic.ts";
import { olderUsage, recentUsage, usageResolutionFor, usageStepTimes } from "#model/usage.ts";
import type { Metrics } from "#telemetry/port.ts";
import type { Listener } from "../proxy/proxy-names.ts";
import { type SavedTally, Tally } from "./tally.ts";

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
  /** Its history includes the VMs. Its series have only what belongs to none of them. */
  readonly tally: Tally;
  /** Its backends for HTTP/2 from which an answer has come. */
  readonly http2Backends: Set<string>;
  /** A VM stays until it is deleted: the counts of one that has dropped out matter most. */
  readonly members: Map<string, Tally>;
}

export interface TalliesOptions {
  readonly metrics: Metrics;
  /** Undefined: the VM no longer exists. */
  readonly findVm: (vmId: string) => Pick<NetworkMember, "name" | "owner"> | undefined;
}

export type ServiceTallies = ReturnType<typeof createServiceTallies>;
/** The keys are `SERVICE_ID` and `SERVICE_ID VM_ID`. */
export type SavedTallies = Readonly<Record<string, SavedTally>>;

const resolutions = [recentUsage, olderUsage];

export function createServiceTallies({ metrics, findVm }: TalliesOptions) {
  const services = new Map<string, CountedService>();
  const shared = { metrics, histogramCounts: new Map<string, number>() };

  function memberOf({ tally, members }: CountedService, vmId: string, saved?: SavedTally): Tally | undefined {
    const { name, owner } = findVm(vmId) ?? {};
    if (name === undefined) return undefined;
    return members.getOrInsertComputed(vmId, () => {
      const subject = { ...tally.subject, "blixard.vm.id": vmId, "blixard.vm.name": name };
      const group = owner?.kind === "group" ? owner : undefined;
      return new Tally(subject, { ...shared, resolutions: [recentUsage], saved, group });
    });
  }

  function add(service: TrafficService, saved: SavedTally | undefined): CountedService {
    const subject = { "blixard.project.name": service.project, "blixard.service.name": service.name };
    return {
      service,
      tally: new Tally(subject, { ...shared, resolutions, saved }),
      members: new Map(),
      http2Backends: new Set(),
    };
  }

  function removeOthers(ids: ReadonlySet<string>): void {
    for (const [id, { tally, members }] of services) {
      for (const [vmId, member] of members) {
        if (ids.has(id) && findVm(vmId) !== undefined) continue;
        member.remove();
        members.delete(vmId);
      }
      if (ids.has(id)) continue;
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

/** Returns the histories in which an event of the service, or of one of its VMs, counts. */
export function ringsOf({ tally }: CountedService, member: Tally | undefined): Tally["rings"] {
  return [...tally.rings, ...(member?.rings ?? [])];
}

export function trafficOf({ tally, members }: CountedService, historyMs: number, nowMs: number): ServiceTraffic {
  const pointsOf = ({ rings }: Tally, lengthMs: number) =>
    rings[resolutions.indexOf(usageResolutionFor(lengthMs))]?.read(usageStepTimes(lengthMs, nowMs)) ?? [];
  const ofMembers = members.values().map((member) => ({
    vmName: member.subject["blixard.vm.name"] ?? "",
    recent: sumTraffic(pointsOf(member, RECENT_TRAFFIC_MS)),
    inProgress: member.inProgress,
  }));
  return {
    points: pointsOf(tally, historyMs),
    recent: sumTraffic(pointsOf(tally, RECENT_TRAFFIC_MS)),
    members: [...ofMembers.filter(({ recent, inProgress }) => countOf(recent, trafficFigures) + inProgress > 0)],
  };
}
