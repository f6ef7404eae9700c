/**
 * The history of a node, as the daemon sees it. Writes wait for up to a second in a queue, and reads wait for their turn.
 * Nothing here touches a file.
 */
import {
  nodeHistoryDamagedFiles,
  nodeHistoryLimit,
  nodeHistoryLost,
  nodeHistoryUsage,
} from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createQueue } from "#base/slots.ts";
import { createTurns, flatMapInTurns } from "#base/turns.ts";
import { withDeadline, unlessAborted } from "#base/waiting.ts";
import type { CallKeeper } from "#model/calls/call-counts.ts";
import type { CallHistory } from "#model/calls/call-query.ts";
import type { KeptSpan, TraceHistory } from "#model/telemetry/trace-history.ts";
import type { TraceScope } from "#model/telemetry/trace-search.ts";
import { ownerAttributes, vmAttributes } from "#model/telemetry/vm-attributes.ts";
import type { Charts } from "#model/usage.ts";
import { decodeOwnSpan, decodeSpan } from "#telemetry/guest/decode-span.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { holderOfProject, type SpanKeeper } from "#telemetry/span-keeper.ts";
import type { HistoryReport, LossReason } from "./history-files.ts";
import type { HistoryLink } from "./history-link.ts";
import type { SpanBatch } from "./traces/entry.ts";
import type { EncodedTrace } from "./traces/read-trace.ts";
import { createWriteQueue, encodeRequests } from "./write-queue.ts";

export interface History {
  readonly spans: SpanKeeper;
  readonly traces: TraceHistory;
  readonly charts: Charts;
  readonly calls: CallKeeper & CallHistory;
  /** From now on, it writes every second. Without this, it writes only before a read, or when much is waiting. */
  start(): void;
  /** Writes what is waiting. */
  flush(): Promise<void>;
  /** Writes what is waiting, and closes the files. */
  stop(): Promise<void>;
}

export interface HistoryOptions {
  readonly link: HistoryLink;
  readonly limitBytes: number;
  readonly clock: Clock;
  readonly telemetry: Pick<Telemetry, "metrics" | "logger" | "tasks">;
}

/** A crash of the daemon loses what has arrived in this time. */
const FLUSH_INTERVAL_MS = 1000;
const READ_TIMEOUT_MS = 5000;
/** So many reads of the same projects may wait. */
const MAXIMUM_WAITING_READS = 64;
const lossReasons: readonly LossReason[] = ["disk_full", "no_room", "too_large", "queue_full", "not_written"];

export function createHistory({ link, limitBytes, clock, telemetry }: HistoryOptions): History {
  const signals = createSignals(telemetry, limitBytes);
  /** It lasts until a write succeeds. */
  let problem: { readonly error: unknown } | undefined;

  function onReport(report: HistoryReport): void {
    signals.onReport(report);
    const hint = "Free some space. The node keeps no new traces, charts and counts of calls until then.";
    problem = report.isDiskFull
      ? { error: new BlixardError("DISK_FULL", "the disk is almost full", { hint }) }
      : undefined;
  }

  const queue = createWriteQueue({
    link,
    clock,
    onReport,
    onLost: signals.onLost,
    onFailure: (error) => (problem = { error }),
  });
  const task = { name: "history", warning: "cannot write the history", clock, backoff: FLUSH_INTERVAL_MS } as const;
  const flushing = telemetry.tasks.repeat(task, async () => {
    await queue.flushEnded();
    if (problem !== undefined) throw problem.error;
    return FLUSH_INTERVAL_MS;
  });
  const inTurn = createReadTurns(clock);

  /** The link keeps the order of calls, so a read need not wait for the answer to the write. */
  function read<T>(reader: TraceScope["projects"] | "charts", work: () => Promise<T>): Promise<T> {
    return inTurn(String(reader), async () => (await Promise.all([queue.isEmpty() || queue.flush(), work()]))[1]);
  }

  const traces: TraceHistory = {
    async read(traceId, choice) {
      const { spans, ...trace } = await read(choice.guests, () => link.call("readTrace", [traceId, choice]));
      const exported = spans.some(({ origin }) => origin.vm === undefined && origin.isExported);
      return { ...trace, exported, spans: await flatMapInTurns(spans, createTurns(clock), toKeptSpan) };
    },
    search: (query) => read(query.projects, () => link.call("search", [query])),
    summarize: (traceIds, scope) => read(scope.projects, () => link.call("summarize", [traceIds, scope])),
    findHalves: (moments, projects) => read(projects, () => link.call("findHalves", [moments, projects])),
    async keepCopies(project, spans, isExported) {
      const shared = { holder: holderOfProject(project), isExported, arrivalMs: clock.now() };
      onReport(await link.call("writeCopies", [copiesOf(spans).map((batch) => ({ ...batch, ...shared }))]));
    },
  };

  return {
    spans: queue,
    traces,
    charts: {
      add: (series, point) => queue.addPoint({ ...point, series }),
      async read(name, historyMs) {
        if (historyMs === 0) return [];
        // The same call has the current figures, which need no history. The task that writes reports the problem.
        return read("charts", () => link.call("readChart", [name, historyMs])).catch(() => []);
      },
    },
    calls: {
      add: queue.addCalls,
      read: (query) => read([query.project], () => link.call("readCalls", [query])),
    },
    start: () => flushing.start(FLUSH_INTERVAL_MS),
    flush: queue.flush,
    async stop() {
      await flushing.stop();
      await queue.flush();
      await link.close();
    },
  };
}

function toKeptSpan({ traceId, origin, bytes }: EncodedTrace["spans"][number]): KeptSpan {
  const { vm, service, isGuest, copiedFrom } = origin;
  const resource = { attributes: { "service.name": service, ...(isGuest && { "blixard.vm.id": vm?.vmId ?? "" }) } };
  if (vm === undefined)
    return { span: decodeOwnSpan({ traceId, bytes, resource }), isOfApplication: false, copiedFrom };
  const span = decodeSpan({ traceId, bytes, resource });
  const attributes = { ...span.attributes, ...vmAttributes(vm), ...ownerAttributes(vm.owner) };
  return { span: { ...span, attributes }, isOfApplication: true, copiedFrom };
}

function copiesOf(spans: readonly KeptSpan[]): Pick<SpanBatch, "vm" | "copiedFrom" | "request">[] {
  const originOf = ({ span: { attributes }, isOfApplication, copiedFrom = "" }: KeptSpan) => {
    const textOf = (key: string): string => String(attributes[key] ?? "");
    const [name, version] = [textOf("blixard.group.name"), Number(attributes["blixard.group.version"]) || 0];
    const owner = name === "" ? undefined : { kind: "group", name, version };
    const vm = {
      vmId: textOf("blixard.vm.id"),
      vmName: textOf("blixard.vm.name"),
      project: textOf("blixard.project.name"),
      owner,
    };
    return { vm: isOfApplication ? vm : undefined, copiedFrom };
  };
  return [...Map.groupBy(spans, (each) => JSON.stringify(originOf(each))).values()].flatMap((alike) =>
    encodeRequests(alike.map(({ span }) => span)).requests.flatMap((request) =>
      alike.slice(0, 1).map((first) => ({ ...originOf(first), request })),
    ),
  );
}

/** Each reader has one question at the files at a time. So a project that asks much delays the others by only one. */
function createReadTurns(clock: Clock): <T>(reader: string, work: () => Promise<T>) => Promise<T> {
  const lines = new Map<string, { readonly queue: ReturnType<typeof createQueue>; waiting: number }>();
  return async (reader, work) => {
    const line = lines.getOrInsertComputed(reader, () => ({ queue: createQueue(), waiting: 0 }));
    if (line.waiting >= MAXIMUM_WAITING_READS) {
      throw new BlixardError("TOO_MANY_REQUESTS", "too many calls wait for the history", { hint: "Try again later." });
    }
    line.waiting++;
    return withDeadline(clock, READ_TIMEOUT_MS, undefined, (signal) => {
      // A question that the files still have keeps its place, also when its caller has given up.
      const answer = line.queue(work, signal).finally(() => --line.waiting === 0 && lines.delete(reader));
      return unlessAborted(answer, signal);
    });
  };
}

function createSignals({ metrics, logger }: HistoryOptions["telemetry"], limitBytes: number) {
  const lostOf = (signal: "traces" | "metrics") =>
    new Map(
      lossReasons.map((reason) => [
        reason,
        metrics.bind(nodeHistoryLost, { "blixard.telemetry.signal": signal, "error.type": reason }),
      ]),
    );
  const lost = { spans: lostOf("traces"), points: lostOf("metrics") };
  const [usage, damaged] = [metrics.bind(nodeHistoryUsage, {}), metrics.bind(nodeHistoryDamagedFiles, {})];
  metrics.bind(nodeHistoryLimit, {}).add(limitBytes);
  let usedBytes = 0;
  return {
    onLost(reason: LossReason, { spans, points }: { readonly spans: number; readonly points: number }): void {
      lost.spans.get(reason)?.add(spans);
      lost.points.get(reason)?.add(points);
    },
    onReport(report: HistoryReport): void {
      usage.add(report.usedBytes - usedBytes);
      usedBytes = report.usedBytes;
      for (const [reason, count] of report.lostSpans) lost.spans.get(reason)?.add(count);
      for (const [reason, count] of report.lostPoints) lost.points.get(reason)?.add(count);
      for (const { name, reason } of report.damagedFiles) {
        damaged.add(1);
        logger.warn(`the file ${name} of the history is damaged, and was removed: ${reason}`);
      }
    },
  };
}
