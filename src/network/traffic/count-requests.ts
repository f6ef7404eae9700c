/** Turns the proxy's records of requests into metrics, histories and spans. */
import { type edgeRecordDrops, edgeRequests, edgeUnroutedRequests } from "#gen/telemetry/metrics.ts";
import { trafficFigures } from "#model/network/traffic.ts";
import type { AttributesOf, Metrics } from "#telemetry/port.ts";
import { parseBackendName, SUCCESSOR_BACKEND, vmIdOfServer } from "../proxy/proxy-names.ts";
import { forEachRecord, parseKind, type RequestKind, SWITCHING_PROTOCOLS } from "../proxy/request-record.ts";
import type { MemberRequests } from "./member-requests.ts";
import { copyOf } from "./record-pipe.ts";
import { type CountedService, ringsOf, type ServiceTallies } from "./service-tallies.ts";
import { columnOfDuration } from "./traffic-ring.ts";

export type DropReason = AttributesOf<typeof edgeRecordDrops>["blixard.edge.drop.reason"];

export interface RequestCounterOptions {
  readonly metrics: Metrics;
  readonly tallies: ServiceTallies;
  readonly members: MemberRequests;
  readonly onDropped: (reason: DropReason, count: number) => void;
}

/** Counts one request of its kind. */
type Count = (endTimeMs: number, durationMs: number, details: string) => void;

const MAXIMUM_KINDS = 4096;
const unroutedReasons = edgeUnroutedRequests.attributes["blixard.edge.unrouted.reason"].values;

export function createRequestCounter({ metrics, tallies, members, onDropped }: RequestCounterOptions) {
  const known = new Map<string, Count>();

  function prepare(kind: RequestKind | undefined): Count {
    if (kind === undefined) return () => onDropped("malformed", 1);
    // The process to which it was passed records it too.
    if (kind.backend === SUCCESSOR_BACKEND) return () => undefined;
    const backend = parseBackendName(kind.backend);
    if (backend === undefined) {
      const reason = unroutedReasons.find((each) => each === kind.backend) ?? "invalid";
      const cell = metrics.bind(edgeUnroutedRequests, { "blixard.edge.unrouted.reason": reason });
      return () => cell.add(1);
    }
    const counted = tallies.services.get(backend.serviceId);
    if (counted === undefined) return () => onDropped("unknown_service", 1);
    return prepareRouted(backend.protocol === "http2" ? judgeHttp2(kind, counted) : kind, counted);
  }

  /** Any client can send gRPC to any route. That is no failure of an application that has never claimed to speak HTTP/2. */
  function judgeHttp2(kind: RequestKind, { service, http2Backends }: CountedService): RequestKind {
    if (http2Backends.has(kind.backend) || kind.server === undefined) return kind;
    if (kind.result === "answered" || kind.result === "failed") {
      http2Backends.add(kind.backend);
      known.clear();
      return kind;
    }
    const isClaimed = service.routes.some(({ name, protocol }) => name === kind.routeName && protocol === "http2");
    return isClaimed ? kind : { ...kind, result: "refused" };
  }

  function prepareRouted(kind: RequestKind, counted: CountedService): Count {
    const member = kind.server === undefined ? undefined : tallies.memberOf(counted, vmIdOfServer(kind.server));
    const source = { kind, counted, tally: member ?? counted.tally };
    const counter = source.tally.counter(edgeRequests, { "blixard.edge.request.result": kind.result });
    const histogram = source.tally.histogram(kind);
    const rings = ringsOf(counted, member);
    const column = trafficFigures.indexOf(kind.result);
    const showsSpeed = kind.server !== undefined && kind.status !== SWITCHING_PROTOCOLS;
    const offer = members.prepare(kind, source.tally, showsSpeed);
    const repeats = kind.earlierServers.flatMap((server) => prepareRepeat(kind, counted, server) ?? []);
    return (endTimeMs, durationMs, details) => {
      for (const count of repeats) count(endTimeMs, durationMs, details);
      const span = offer(source, endTimeMs, durationMs, details);
      counter.add(1);
      histogram.record(durationMs / 1000, span);
      for (const ring of rings) {
        ring.add(endTimeMs, column, 1);
        if (showsSpeed) ring.add(endTimeMs, columnOfDuration(durationMs), 1);
      }
    };
  }

  /** The client has not noticed this attempt, so it counts against its VM, but not among the requests of the service. */
  function prepareRepeat(request: RequestKind, counted: CountedService, server: string): Count | undefined {
    const tally = tallies.memberOf(counted, vmIdOfServer(server));
    if (tally === undefined) return undefined;
    const kind: RequestKind = { ...request, server, status: undefined, grpcStatus: undefined, result: "broken" };
    const source = { kind, counted, tally, isRepeated: true };
    return (endTimeMs, durationMs, details) => members.addUnanswered(source, 1, { endTimeMs, durationMs, details });
  }

  function learn(slice: string): Count {
    if (known.size >= MAXIMUM_KINDS) known.clear();
    const text = copyOf(slice);
    return known.getOrInsert(text, prepare(parseKind(text)));
  }

  function onRecord(kind: string, endTimeMs: number, durationMs: number, details: string): void {
    (known.get(kind) ?? learn(kind))(endTimeMs, durationMs, details);
  }

  return {
    count: (lines: string) => forEachRecord(lines, onRecord),
    /** Call it when tallies have come or gone. */
    forgetKinds: () => known.clear(),
  };
}
