/**
 * Reads what HAProxy counts itself: connections, bytes, retries, dropped records, and what is in progress. Each process
 * begins at 0, so only the differences between its readings are added up.
 */
import * as z from "zod/mini";
import {
  edgeConnectionActive,
  edgeConnectionFailures,
  edgeConnections,
  edgeIo,
  edgeRequestActive,
  edgeRequests,
  edgeRetries,
  edgeUnroutedRequests,
} from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { succeeds } from "#base/waiting.ts";
import { RECENT_TRAFFIC_MS, type TrafficFigure, trafficFigures } from "#model/network/traffic.ts";
import type { Metrics } from "#telemetry/port.ts";
import { readInformation, readStatistics, type StatisticsRow } from "../haproxy/runtime-socket.ts";
import { type BackendName, frontendNameOf, parseBackendName, vmIdOfServer } from "../proxy/proxy-names.ts";
import type { DropReason } from "./count-requests.ts";
import type { MemberRequests } from "./member-requests.ts";
import { ringsOf, type ServiceTallies } from "./service-tallies.ts";
import type { KeptCounter, LevelMetric, Tally } from "./tally.ts";
import { spread } from "./traffic-chart.ts";
import {
  blameServers,
  type Changes,
  countUnrecorded,
  countWaiting,
  retriesOf,
  withFailedConnections,
} from "./unrecorded-requests.ts";

export interface CountingProcess {
  /** No other process has it, not even later. */
  readonly id: string;
  readonly socketPath: string;
}

/** The last totals of each process, without those that were 0. `unknown`: a daemon has counted some, and has crashed. */
export const readingsSchema = z.record(z.string(), z.union([z.record(z.string(), z.number()), z.literal("unknown")]));
type Readings = z.output<typeof readingsSchema>;

/** What all processes have in progress. */
class Levels {
  readonly open = new Map<Tally, Map<LevelMetric, number>>();
  readonly waiting = new Map<Tally, number>();
}

export interface ProcessCountersOptions {
  readonly clock: Clock;
  readonly metrics: Metrics;
  readonly tallies: ServiceTallies;
  readonly members: MemberRequests;
  readonly processes: () => readonly CountingProcess[];
  readonly onDropped: (reason: DropReason, count: number) => void;
}

/** A change is added to a counter, and perhaps to the history. */
interface Target {
  readonly counterOf: (tally: Tally) => KeptCounter;
  readonly figure?: TrafficFigure;
}

/** The keys are columns of `show stat`. */
const ofBackend: Readonly<Record<string, Target>> = {
  bin: { counterOf: (tally) => tally.counter(edgeIo, { "network.io.direction": "receive" }), figure: "receivedBytes" },
  bout: { counterOf: (tally) => tally.counter(edgeIo, { "network.io.direction": "transmit" }), figure: "sentBytes" },
};
const failures = (failure: "refused" | "unreachable"): Target => ({
  counterOf: (tally) => tally.counter(edgeConnectionFailures, { "blixard.edge.connection.failure": failure }),
});
const ofTcpBackend: typeof ofBackend = {
  ...ofBackend,
  stot: { counterOf: (tally) => tally.counter(edgeConnections, {}), figure: "connections" },
  econ: failures("unreachable"),
};
const refused = failures("refused");
const retries: Target = { counterOf: (tally) => tally.counter(edgeRetries, {}), figure: "retries" };
const broken: Target = {
  counterOf: (tally) => tally.counter(edgeRequests, { "blixard.edge.request.result": "broken" }),
  figure: "broken",
};

const ANSWER_TIMEOUT_MS = 3000;

function countOpenRequests(rows: readonly StatisticsRow[]): number {
  const isOfRoutes = ({ pxname = "", svname }: StatisticsRow): boolean =>
    svname === "BACKEND" && (parseBackendName(pxname)?.protocol ?? "tcp") !== "tcp";
  return rows.filter(isOfRoutes).reduce((sum, { scur }) => sum + (Number(scur) || 0), 0);
}

export function createProcessCounters(options: ProcessCountersOptions) {
  const { clock, metrics, tallies, members: ofMembers, processes, onDropped } = options;
  const readings = new Map<string, Readings[string]>();
  /** The last daemon stopped at this time, and the next reading has all that came since then. */
  let unreadSinceMs: number | undefined;
  let lastRead: Promise<unknown> = Promise.resolve();

  function count(id: string, rows: readonly StatisticsRow[], droppedRecords: number, levels: Levels): void {
    const last = readings.get(id) ?? {};
    const earlier = last === "unknown" ? {} : last;
    const totals: Record<string, number> = { droppedRecords, openRequests: countOpenRequests(rows) };

    function changesOf(row: StatisticsRow): Changes {
      const name = `${row["pxname"]} ${row["svname"]}`;
      const readColumn = (column: string): number => {
        const total = Number(row[column]) || 0;
        if (total > 0) totals[`${name} ${column}`] = total;
        return total;
      };
      const sessions = readColumn("stot");
      // After a crash, the counters begin at 0. What came before must not show as one step's traffic.
      const before = last === "unknown" ? totals : last;
      // A server that was deleted and added begins at 0 again.
      if (sessions < (before[`${name} stot`] ?? 0)) return readColumn;
      return (column) => readColumn(column) - (before[`${name} ${column}`] ?? 0);
    }

    function waitingOf(row: StatisticsRow): number {
      const key = `${row["pxname"]} ${row["svname"]} waiting`;
      return (totals[key] = countWaiting(earlier[key] ?? 0, changesOf(row), Number(row["scur"]) || 0));
    }

    onDropped("overflow", droppedRecords - (earlier["droppedRecords"] ?? 0));
    const frontends = rows.filter(({ svname }) => svname === "FRONTEND");
    countRefusals(new Map(frontends.map((row) => [row["pxname"] ?? "", changesOf(row)])));
    const ofBackends = rows.filter(({ svname }) => svname !== "FRONTEND");
    for (const [name, own] of Map.groupBy(ofBackends, ({ pxname = "" }) => pxname)) {
      const backend = parseBackendName(name);
      // The row of a backend follows those of its servers.
      const total = own.pop() ?? {};
      // Other threads go on during a reading, so this difference can be too low for a moment.
      const unrecorded = Math.max(countUnrecorded(total), earlier[`${name} BACKEND unrecorded`] ?? 0);
      const whole = changesOf({ ...total, unrecorded: String(unrecorded) });
      if (backend === undefined) continue;
      const servers = new Map(own.map(withFailedConnections).map((row) => [row, changesOf(row)]));
      countBackend(backend, whole, servers, levels, waitingOf);
    }
    readings.set(id, totals);
  }

  /** HAProxy counts them at the frontend, even if a rule of the backend refuses. */
  function countRefusals(frontends: ReadonlyMap<string, Changes>): void {
    const crowded = metrics.bind(edgeUnroutedRequests, { "blixard.edge.unrouted.reason": "crowded" });
    for (const changes of frontends.values()) crowded.add(changes("dcon") + changes("dses"));
    for (const { service, tally } of tallies.services.values()) {
      for (const listener of service.listeners) {
        refused.counterOf(tally).add(frontends.get(frontendNameOf("tcp", listener))?.("dreq") ?? 0);
      }
    }
  }

  /** It also reads the changes of a service that is gone, so that they are not counted if it comes back. */
  function countBackend(
    { serviceId, protocol }: BackendName,
    whole: Changes,
    servers: ReadonlyMap<StatisticsRow, Changes>,
    levels: Levels,
    waitingOf: (server: StatisticsRow) => number,
  ): void {
    const counted = tallies.services.get(serviceId);
    const isTcp = protocol === "tcp";

    function add({ counterOf, figure }: Target, amount: number, member?: Tally): void {
      if (counted === undefined) return;
      const counter = counterOf(member ?? counted.tally);
      if (amount <= 0) return;
      counter.add(amount);
      if (figure === undefined) return;
      for (const { timeMs, part } of spread(amount, unreadSinceMs ?? clock.now(), clock.now())) {
        const rings = clock.now() - timeMs < RECENT_TRAFFIC_MS ? ringsOf(counted, member) : [counted.chart];
        for (const ring of rings) ring.add(timeMs, trafficFigures.indexOf(figure), part);
      }
    }

    for (const [column, target] of Object.entries(isTcp ? ofTcpBackend : ofBackend)) add(target, whole(column));
    const { blamed, left } = blameServers(isTcp ? 0 : whole("unrecorded"), servers);
    if (left > 0) add(broken, left);
    for (const [row, changes] of servers) {
      const member = counted && tallies.memberOf(counted, vmIdOfServer(row["svname"] ?? ""));
      const [retryCount, brokenCount] = [retriesOf(changes), blamed.get(row)];
      if (brokenCount !== undefined) add(broken, brokenCount, member);
      if (member === undefined) continue;
      add(retries, retryCount, member);
      const metric = isTcp ? edgeConnectionActive : edgeRequestActive;
      const ofMember = levels.open.getOrInsert(member, new Map());
      ofMember.set(metric, (ofMember.get(metric) ?? 0) + (Number(row["scur"]) || 0));
      if (counted === undefined) continue;
      if (brokenCount !== undefined) ofMembers.addUnrecorded(counted, member, brokenCount, clock.now());
      if (isTcp) ofMembers.addConnections(member, changes);
      else levels.waiting.set(member, (levels.waiting.get(member) ?? 0) + waitingOf(row));
    }
  }

  /**
   * Readings never overlap, because a late answer would look like a new beginning. A process that does not answer is
   * skipped: the proxy reports and ends it.
   */
  function read(some: readonly CountingProcess[], levels = new Levels()): Promise<unknown> {
    const readOne = async ({ id, socketPath }: CountingProcess): Promise<void> => {
      const signal = AbortSignal.timeout(ANSWER_TIMEOUT_MS);
      const asking = [readStatistics(socketPath, "", signal), readInformation(socketPath, signal)] as const;
      const answer = await Promise.all(asking).catch(() => undefined);
      if (answer !== undefined) count(id, answer[0], Number(answer[1].get("DroppedLogs")) || 0, levels);
    };
    const reading = lastRead.then(() => Promise.all(some.map(readOne)));
    lastRead = succeeds(reading);
    return reading;
  }

  return {
    /** Call it before this daemon starts a process. */
    adopt(saved: Readings | undefined, saveTimeMs: number | undefined): void {
      unreadSinceMs = saveTimeMs;
      // Some of them may have ended since.
      for (const [id, totals] of Object.entries(saved ?? {})) readings.set(id, totals);
      for (const { id } of processes()) readings.set(id, saved === undefined ? "unknown" : (saved[id] ?? {}));
    },
    readLast: (process: CountingProcess) => read([process]),
    async readAll(): Promise<void> {
      const levels = new Levels();
      await read(processes(), levels);
      unreadSinceMs = undefined;
      for (const { members } of tallies.services.values()) {
        for (const member of members.values()) member.setLevels(levels.open.get(member) ?? new Map());
      }
      ofMembers.setWaiting(levels.waiting);
      const living = new Set(processes().map(({ id }) => id));
      for (const [id, last] of readings) {
        if (living.has(id)) continue;
        // A request gets its record only when it ends. After a crash, the last reading is the best figure there is.
        if (last !== "unknown") onDropped("proxy_ended", last["openRequests"] ?? 0);
        readings.delete(id);
      }
    },
    save: (): Readings => Object.fromEntries(readings),
  };
}
