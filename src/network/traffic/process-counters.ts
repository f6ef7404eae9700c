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
  edgeRetries,
  edgeUnroutedRequests,
} from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { succeeds } from "#base/waiting.ts";
import { type TrafficFigure, trafficFigures } from "#model/network/traffic.ts";
import type { Metrics } from "#telemetry/port.ts";
import { readInformation, readStatistics, type StatisticsRow } from "../haproxy/runtime-socket.ts";
import { parseBackendName, vmIdOfServer } from "../proxy/proxy-names.ts";
import type { ServiceTallies } from "./service-tallies.ts";
import type { KeptCounter, LevelMetric, Tally } from "./tally.ts";

export interface CountingProcess {
  /** No other process has it, not even later. */
  readonly id: string;
  readonly socketPath: string;
}

/** The last totals of each process, without those that were 0. `unknown`: a daemon has counted some, and has crashed. */
export const readingsSchema = z.record(z.string(), z.union([z.record(z.string(), z.number()), z.literal("unknown")]));
type Readings = z.output<typeof readingsSchema>;
type Levels = Map<Tally, Map<LevelMetric, number>>;

export interface ProcessCountersOptions {
  readonly clock: Clock;
  readonly metrics: Metrics;
  readonly tallies: ServiceTallies;
  readonly processes: () => readonly CountingProcess[];
  readonly onOverflow: (count: number) => void;
}

const ANSWER_TIMEOUT_MS = 3000;

export function createProcessCounters({ clock, metrics, tallies, processes, onOverflow }: ProcessCountersOptions) {
  const readings = new Map<string, Readings[string]>();
  let lastRead: Promise<unknown> = Promise.resolve();

  function count(id: string, rows: readonly StatisticsRow[], droppedRecords: number, levels: Levels): void {
    const last = readings.get(id) ?? {};
    const totals: Record<string, number> = {};

    function increaseOf(key: string, total: number): number {
      if (!(total > 0)) return 0;
      totals[key] = total;
      const before = last === "unknown" ? 0 : (last[key] ?? 0);
      // A server that was deleted and added begins at 0 again.
      return total < before ? total : total - before;
    }

    onOverflow(increaseOf("dropped", droppedRecords));
    for (const row of rows) {
      const { pxname = "", svname = "", scur } = row;
      if (svname === "FRONTEND") {
        const crowded = metrics.bind(edgeUnroutedRequests, { "blixard.edge.unrouted.reason": "crowded" });
        crowded.add(increaseOf(`${pxname} dcon`, Number(row["dcon"])));
        continue;
      }
      const backend = parseBackendName(pxname);
      const counted = tallies.services.get(backend?.serviceId ?? "");
      const tally = counted && (svname === "BACKEND" ? counted.tally : tallies.memberOf(counted, vmIdOfServer(svname)));
      const isTcp = backend?.protocol === "tcp";
      for (const [column, counterOf, figure] of svname === "BACKEND" ? (isTcp ? ofTcpBackend : ofBackend) : ofServer) {
        const increase = increaseOf(`${pxname} ${svname} ${column}`, Number(row[column]));
        // After a crash, the counters begin at 0. What came before must not show as one step's traffic.
        if (tally !== undefined) add(tally, counterOf(tally), figure, last === "unknown" ? 0 : increase);
      }
      if (tally === undefined || svname === "BACKEND") continue;
      const [ofTally, metric] = [
        levels.getOrInsert(tally, new Map()),
        isTcp ? edgeConnectionActive : edgeRequestActive,
      ];
      ofTally.set(metric, (ofTally.get(metric) ?? 0) + (Number(scur) || 0));
    }
    readings.set(id, totals);
  }

  function add({ rings }: Tally, counter: KeptCounter, figure: TrafficFigure | undefined, amount: number): void {
    if (amount === 0) return;
    counter.add(amount);
    if (figure !== undefined) for (const ring of rings) ring.add(clock.now(), trafficFigures.indexOf(figure), amount);
  }

  /**
   * Readings never overlap, because a late answer would look like a new beginning. A process that does not answer is
   * skipped: the proxy reports and ends it.
   */
  function read(some: readonly CountingProcess[], levels: Levels = new Map()): Promise<unknown> {
    const readOne = async ({ id, socketPath }: CountingProcess): Promise<void> => {
      const signal = AbortSignal.timeout(ANSWER_TIMEOUT_MS);
      const asking = [readStatistics(socketPath, "", signal), readInformation(socketPath, signal)] as const;
      const answer = await Promise.all(asking).catch(() => undefined);
      if (answer !== undefined) count(id, answer[0], Number(answer[1].get("DroppedLogs")), levels);
    };
    const reading = lastRead.then(() => Promise.all(some.map(readOne)));
    lastRead = succeeds(reading);
    return reading;
  }

  return {
    /** Call it before this daemon starts a process. */
    adopt(saved: Readings | undefined): void {
      for (const { id } of processes()) readings.set(id, saved === undefined ? "unknown" : (saved[id] ?? {}));
    },
    readLast: (process: CountingProcess) => read([process]),
    async readAll(): Promise<void> {
      const levels: Levels = new Map();
      await read(processes(), levels);
      for (const { members } of tallies.services.values()) {
        for (const member of members.values()) member.setLevels(levels.get(member) ?? new Map());
      }
      const living = new Set(processes().map(({ id }) => id));
      for (const id of readings.keys()) if (!living.has(id)) readings.delete(id);
    },
    save: (): Readings => Object.fromEntries(readings),
  };
}

/** A column of `show stat`, and where it is counted. */
type Column = readonly [name: string, counterOf: (tally: Tally) => KeptCounter, figure?: TrafficFigure];

const ofBackend: readonly Column[] = [
  ["bin", (tally) => tally.counter(edgeIo, { "network.io.direction": "receive" }), "receivedBytes"],
  ["bout", (tally) => tally.counter(edgeIo, { "network.io.direction": "transmit" }), "sentBytes"],
];
const ofTcpBackend: readonly Column[] = [
  ...ofBackend,
  ["stot", (tally) => tally.counter(edgeConnections, {}), "connections"],
  ["dreq", (tally) => tally.counter(edgeConnectionFailures, { "blixard.edge.connection.failure": "refused" })],
  ["econ", (tally) => tally.counter(edgeConnectionFailures, { "blixard.edge.connection.failure": "unreachable" })],
];
const ofServer = ["wretr", "wredis"].map((name): Column => [name, (tally) => tally.counter(edgeRetries, {})]);
