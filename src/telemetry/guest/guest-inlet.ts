/**
 * The telemetry of one machine, from its requests to the destinations. Every limit here is the VM's own.
 *
 *   rate ─► unpack ─► JSON to protobuf ─► mask ─► stamp ─┬──────────────────────┬─► kept in the history and the log
 *                                                        └─► the host's spans ──┴─► forwarded
 *
 * The instance of a program contains the ID of its guest's boot, because counters go back whenever a guest continues
 * from a template. A count of restores would have to pass through the store, moves and suspensions. A guest that lies
 * about the ID confuses only its own series.
 */
import { promisify } from "node:util";
import { gunzip, zstdDecompress } from "node:zlib";
import {
  vmTelemetryAccepted,
  vmTelemetryAttributesRemoved,
  vmTelemetryDropped,
  vmTelemetryRefused,
} from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { createTokenBucket } from "#base/token-bucket.ts";
import type { Steps, TurnQueue } from "#base/turns.ts";
import { pause } from "#base/waiting.ts";
import type { SpanResource, SpanScope } from "#model/telemetry/recorded-span.ts";
import { ownerAttributes, vmAttributes } from "#model/telemetry/vm-attributes.ts";
import {
  type GuestAnswer,
  type GuestInlet,
  type GuestRefusal,
  type GuestRequest,
  type GuestSignal,
  type GuestSource,
  MAXIMUM_GUEST_REQUEST_BYTES,
  type SystemFigures,
} from "../guest-port.ts";
import { encodeMeasurements } from "../otlp/encode/encode-metrics.ts";
import { spanEncoding } from "../otlp/encode/encode-spans.ts";
import { MalformedError } from "../otlp/encode/wire-reader.ts";
import { RequestQueue } from "../otlp/request-queue.ts";
import type { CounterCell, Logger, Metrics } from "../port.ts";
import { createGuestResource } from "../resource/guest-resource.ts";
import type { SpanKeeper, SpansOfVm } from "../span-keeper.ts";
import type { CallInlets } from "./calls/call-inlets.ts";
import { openApplicationCounter } from "./group/count-application.ts";
import type { MemberLedger } from "./group/member-counts.ts";
import type { GuestRoutes } from "./guest-routes.ts";
import { planInterruptionSpans } from "./interruption-spans.ts";
import { createJournalParser, encodeJournal, type JournalEntry, untilGap } from "./journal.ts";
import { jsonToProtobuf } from "./json-request.ts";
import { readRecords } from "./read-records.ts";
import { looseName } from "./reserved-names.ts";
import { createSeriesLimit } from "./series-limit.ts";
import { type DropReason, type StampedRequest, stampRequest, TooLargeError } from "./stamp-request.ts";
import { systemMeasurementsOf } from "./system-metrics.ts";

export interface InletEnvironment {
  readonly nodeId: string;
  /** The resource of the node. */
  readonly resource: SpanResource;
  readonly scope: SpanScope;
  readonly bytesPerSecond: number;
  readonly maximumSeries: number;
  readonly routes: Pick<GuestRoutes, "forward" | "isReady" | "expectsTotals">;
  readonly keeper: Pick<SpanKeeper, "keepOfVm">;
  readonly members: MemberLedger;
  readonly calls: Pick<CallInlets, "open">;
  /** Shared by all VMs, so that many at once do not block the node. */
  readonly turns: TurnQueue;
  readonly newSpanId: () => string;
  readonly clock: Clock;
  readonly metrics: Metrics;
  readonly logger: Logger;
}

const decoders = { gzip: promisify(gunzip), zstd: promisify(zstdDecompress) };
const BURST_SECONDS = 8;
/** Requests and items cost the node and the backends more than their bytes show. */
const LEAST_REQUEST_BYTES = 8_192;
const LEAST_ITEM_BYTES = 64;
/** Some content is slow to read. A millisecond counts as this much, so at 1 MiB/s a VM gets 4 % of the node's thread. */
const BYTES_PER_CPU_MS = 26_000;
const HOST_ATTRIBUTES = ["service.namespace", "service.instance.id", "host.id", "host.name"];
const DELTA_WARNING =
  "the VM sends metrics as deltas, which Prometheus drops unless a Collector adds them up; without one, set OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE=cumulative in it";

const dropTexts: Readonly<Record<DropReason, string>> = {
  future: "their time is in the future",
  past: "they are older than 50 minutes",
  series_limit: "the VM has too many series",
  reserved_name: "their metric has a reserved name",
  invalid_id: "a trace ID or a span ID is not valid",
  malformed: "they are not valid OTLP",
  too_large: "they are too large",
};

/** The sources of one machine's telemetry share this pipeline: its rate, its limits, and its destinations. */
function openPipeline(environment: InletEnvironment, source: GuestSource) {
  const { bytesPerSecond, routes, clock } = environment;
  const identity = { ...vmAttributes(source), ...ownerAttributes(source.owner), "blixard.node.id": environment.nodeId };
  const group = source.owner?.kind === "group" ? source.owner : undefined;
  const counters = createCounters(environment.metrics, source);
  const isJob = source.owner !== undefined && group === undefined;
  const application = isJob
    ? undefined
    : openApplicationCounter(environment.members, source, clock, counters.notCompared);
  const rate = createTokenBucket(BURST_SECONDS * bytesPerSecond, bytesPerSecond, () => clock.monotonicMs());
  const admitSeries = createSeriesLimit(environment.maximumSeries, () => clock.monotonicMs());
  const closed = new AbortController();
  const serviceName = (claimed: string) => serviceNameOf(withDefaultName(claimed, source), environment.resource);
  const attributes = { ...identity, "host.id": source.vmId, "host.name": source.vmName };
  const serviceVersion = group?.version.toString();
  const calls = environment.calls.open(source, {
    rate,
    admitSeries,
    resource: () => ({
      attributes: {
        "service.name": serviceName(""),
        "service.instance.id": `${source.vmId}/${source.bootId()}/calls`,
        ...(serviceVersion !== undefined && { "service.version": serviceVersion }),
        ...attributes,
      },
    }),
  });

  /** Adds the CPU time of the step to `spent`, also if it throws. */
  async function inTurn<T>(step: () => T, spent = { cpuMs: 0 }): Promise<T> {
    await environment.turns.enter();
    const before = process.threadCpuUsage();
    try {
      return step();
    } finally {
      const { user, system } = process.threadCpuUsage(before);
      spent.cpuMs += (user + system) / 1000;
    }
  }

  /** Others work between its steps. */
  async function inTurns<T>(steps: Steps<T>, spent?: { cpuMs: number }): Promise<T> {
    for (;;) {
      const step = await inTurn(() => steps.next(), spent);
      if (step.done === true) return step.value;
    }
  }

  /** @throws MalformedError, TooLargeError */
  function* pass(signal: GuestSignal, bytes: Buffer): Steps<StampedRequest> {
    const masked = source.secretMask === undefined ? bytes : yield* source.secretMask.applyInSteps(bytes);
    const stamped = yield* stampRequest(signal, masked, {
      attributes,
      instance: `${source.vmId}/${source.bootId()}`,
      serviceName,
      serviceVersion,
      nowMs: clock.now(),
      causes: source.causes(),
      admitSeries,
    });
    counters.stamped(signal, stamped);
    if (stamped.items === 0) return stamped;
    yield;
    routes.forward(source, signal, stamped);
    const examples = application && (yield* application.count(signal, stamped.bytes));
    yield* calls.noteReported(signal, stamped.bytes);
    if (signal !== "traces") return stamped;
    yield;
    keep(stamped, examples);
    const lagMs = source.interruptionLagMs();
    if (lagMs === 0) yield* addHostSpans(stamped);
    else addHostSpansLater(stamped, lagMs).catch(refuseFor);
    return stamped;
  }

  function keep({ bytes, items }: SpansOfVm["request"], exampleIds?: readonly string[]): void {
    const [checkPaths, clockOffsetMs] = [source.checks?.().map(({ path }) => path), source.clockOffsetMs?.()];
    environment.keeper.keepOfVm({ vm: source, request: { bytes, items }, clockOffsetMs, checkPaths, exampleIds });
  }

  /** The guest waits for this. So no records pile up, and a program that flushes them before it ends loses none. */
  async function keepRecords({ bytes }: StampedRequest, spent?: { cpuMs: number }): Promise<void> {
    const batches = readRecords(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
    for (;;) {
      const { value: records } = await inTurn(() => batches.next(), spent);
      if (records === undefined) return;
      await inTurn(() => source.keepRecords(records), spent);
    }
  }

  /** The VM's rate limits what waits here. */
  async function addHostSpansLater(stamped: StampedRequest, lagMs: number): Promise<void> {
    const spent = { cpuMs: 0 };
    await pause(clock, lagMs, closed.signal);
    await inTurns(addHostSpans(stamped), spent).catch(refuseFor);
    rate.charge(spent.cpuMs * BYTES_PER_CPU_MS);
  }

  /** They take the route of their parents, so they reach the same destination at any sampling ratio of the node. */
  function* addHostSpans(stamped: StampedRequest): Steps<void> {
    const origin = { ...environment, resource: hostResourceOf(environment.resource), attributes: identity };
    const spans = yield* planInterruptionSpans(stamped, source.interruptions(), origin);
    if (spans.length === 0) return;
    const queue = new RequestQueue(spanEncoding);
    for (const span of spans) queue.add(span);
    const request = queue.take();
    if (request === undefined) return;
    rate.charge(request.bytes.length);
    keep(request);
    routes.forward(source, "traces", request);
  }

  function refuseFor(error: unknown): GuestAnswer {
    if (error instanceof TooLargeError) return refuse("too_large", `the request is too large: ${error.message}`);
    if (error instanceof MalformedError) return refuse("malformed", `the request is not valid OTLP: ${error.message}`);
    environment.logger.error("could not read the telemetry of a guest", { "blixard.vm.id": source.vmId }, error);
    return refuse("malformed", "the node could not read the request");
  }

  function refuse(reason: GuestRefusal, message: string): GuestAnswer {
    counters.refused(reason);
    return { kind: "refused", reason, message };
  }

  function close(): void {
    closed.abort();
    calls.close();
    application?.[Symbol.dispose]();
    counters.remove();
  }

  return { identity, counters, rate, admitSeries, inTurns, pass, keepRecords, refuse, refuseFor, close };
}

export function openGuestInlet(environment: InletEnvironment, source: GuestSource): GuestInlet {
  const { routes, scope, clock } = environment;
  const { identity, counters, rate, admitSeries, inTurns, pass, keepRecords, refuse, refuseFor, close } = openPipeline(
    environment,
    source,
  );
  let startTimeMs = clock.now();
  /** One request after the other: many that unpack at once would pass the limit together. */
  let last: Promise<unknown> = Promise.resolve();
  let lastFigures: SystemFigures | undefined;
  let hasWarnedOfDeltas = false;

  /** The Collector accepts them, and only its exporter drops them. So nobody else could tell the program or the operator. */
  function warnOfDeltas({ hasDeltas }: StampedRequest): readonly string[] {
    if (!hasDeltas || hasWarnedOfDeltas || !routes.expectsTotals(source.project)) return [];
    hasWarnedOfDeltas = true;
    environment.logger.warn(DELTA_WARNING, vmAttributes(source));
    return [DELTA_WARNING];
  }

  async function receive({ signal, encoding, compression, body }: GuestRequest): Promise<GuestAnswer> {
    if (!routes.isReady(source.project)) return refuse("unavailable", "the node does not know the destination yet");
    if (rate.waitMs() > 0) return refuse("rate_limited", "the VM sends more than its limit allows");
    let costBytes = MAXIMUM_GUEST_REQUEST_BYTES;
    const spent = { cpuMs: 0 };
    try {
      const plain = compression === undefined ? body : await unpack(compression, body);
      costBytes = Math.max(plain.length, body.length);
      const bytes = encoding === "json" ? await inTurns(jsonToProtobuf(signal, plain), spent) : plain;
      const stamped = await inTurns(pass(signal, bytes), spent);
      if (signal === "logs") await keepRecords(stamped, spent);
      const droppedItems = stamped.dropped.values().reduce((sum, count) => sum + count, 0);
      costBytes = Math.max(costBytes, stamped.bytes.length, (stamped.items + droppedItems) * LEAST_ITEM_BYTES);
      return {
        kind: "accepted",
        droppedItems,
        message: [...describeLosses(stamped), ...warnOfDeltas(stamped)].join("; "),
      };
    } catch (error) {
      if (error instanceof TooLargeError) costBytes = MAXIMUM_GUEST_REQUEST_BYTES;
      return refuseFor(error);
    } finally {
      rate.charge(Math.max(costBytes, LEAST_REQUEST_BYTES, spent.cpuMs * BYTES_PER_CPU_MS));
    }
  }

  function forwardSystem(figures: SystemFigures, isEnd: boolean): void {
    const guest = createGuestResource(environment.resource, source);
    const resource = { ...guest, attributes: { ...guest.attributes, ...identity } };
    // The clock may have been ahead at the start.
    startTimeMs = Math.min(startTimeMs, clock.now());
    const options = { resource, scope, startTimeMs, now: () => clock.now(), isEnd };
    routes.forward(source, "metrics", encodeMeasurements(systemMeasurementsOf(figures), options));
  }

  return {
    receive(request) {
      const answer = last.then(() => receive(request));
      last = answer;
      return answer;
    },
    countRefusal: counters.refused,
    reportSystem(figures) {
      // The guest names its file systems, so it could invent new ones each time.
      const fileSystems = figures.fileSystems.filter(({ device, type, mountPoint }) => {
        return admitSeries(JSON.stringify([device, type, mountPoint]), 4);
      });
      lastFigures = { ...figures, fileSystems };
      forwardSystem(lastFigures, false);
    },
    endSystem() {
      if (lastFigures !== undefined) forwardSystem(lastFigures, true);
    },
    async forwardJournal(output, onCursor, signal) {
      const parse = createJournalParser();
      let last: JournalEntry | undefined;
      for await (const data of output) {
        while (!routes.isReady(source.project)) await clock.delay(1_000, signal);
        await environment.turns.enter();
        const parsed = parse(data);
        const entries = untilGap(parsed, last);
        last = entries.at(-1) ?? last;
        rate.charge(Math.max(data.length, LEAST_REQUEST_BYTES));
        for (const { bytes } of encodeJournal(entries, scope, clock.now())) {
          const stamped = await inTurns(pass("logs", Buffer.from(bytes)));
          await keepRecords(stamped);
          rate.charge(stamped.bytes.length);
        }
        const cursor = entries.at(-1)?.get("__CURSOR");
        if (cursor !== undefined) onCursor(cursor);
        // The guest keeps its journal, so it waits instead of being dropped. The pause collects entries for one request.
        await clock.delay(Math.max(2 * rate.waitMs(), data.length < LEAST_REQUEST_BYTES ? 500 : 0), signal);
        if (entries.length < parsed.length) return "gap";
      }
      return "ended";
    },
    [Symbol.dispose]: close,
  };
}

function describeLosses({ dropped, removedAttributes, firstFault }: StampedRequest): readonly string[] {
  return [
    ...dropped.entries().map(([reason, count]) => `${count} were dropped: ${dropTexts[reason]}`),
    ...(removedAttributes === 0 ? [] : [`${removedAttributes} attributes were removed`]),
    ...(firstFault === undefined ? [] : [`the first fault: ${firstFault}`]),
  ];
}

/** @throws TooLargeError, MalformedError */
async function unpack(compression: keyof typeof decoders, body: Buffer): Promise<Buffer> {
  try {
    return await decoders[compression](body, { maxOutputLength: MAXIMUM_GUEST_REQUEST_BYTES });
  } catch (cause) {
    if (systemCodeOf(cause) === "ERR_BUFFER_TOO_LARGE") throw new TooLargeError("it unpacks to over 4 MiB", { cause });
    throw new MalformedError(`it is not ${compression}`, { cause });
  }
}

/** An SDK that was given no name sends `unknown_service`, often with the name of its program. */
function withDefaultName(claimed: string, { owner, vmName }: GuestSource): string {
  return owner !== undefined && /^(unknown_service|$)/.test(claimed) ? owner.name : claimed || vmName;
}

/** Nobody may pose as Blixard. Prometheus calls a service `namespace/name`. */
function serviceNameOf(claimed: string, node: SpanResource): string {
  const name = looseName(claimed.slice(claimed.lastIndexOf("/") + 1));
  const isOurs = /^blixard(_cli|_guest|_edge)?$/.test(name) || name === looseName(node.attributes["service.name"]);
  return isOurs ? `${claimed}-in-vm` : claimed;
}

/** A project's own destination does not learn the node's paths and users. */
export function hostResourceOf({ attributes }: SpanResource): SpanResource {
  const shown = Object.entries(attributes).filter(([key]) => HOST_ATTRIBUTES.includes(key));
  return { attributes: { ...Object.fromEntries(shown), "service.name": attributes["service.name"] } };
}

/** A VM has only the series that it has caused. */
function createCounters(metrics: Metrics, source: GuestSource) {
  const vm = vmAttributes(source);
  const cells = new Set<CounterCell>();
  let isRemoved = false;

  function add(count: number, bind: () => CounterCell): void {
    if (count === 0 || isRemoved) return;
    const cell = bind();
    cells.add(cell);
    cell.add(count);
  }

  return {
    stamped(signal: GuestSignal, { items, dropped, removedAttributes }: StampedRequest): void {
      const attributes = { ...vm, "blixard.telemetry.signal": signal };
      add(items, () => metrics.bind(vmTelemetryAccepted, attributes));
      add(removedAttributes, () => metrics.bind(vmTelemetryAttributesRemoved, vm));
      for (const [reason, count] of dropped) {
        add(count, () => metrics.bind(vmTelemetryDropped, { ...attributes, "error.type": reason }));
      }
    },
    notCompared: () =>
      add(1, () =>
        metrics.bind(vmTelemetryDropped, {
          ...vm,
          "blixard.telemetry.signal": "metrics",
          "error.type": "not_compared",
        }),
      ),
    refused: (reason: GuestRefusal) => add(1, () => metrics.bind(vmTelemetryRefused, { ...vm, "error.type": reason })),
    remove(): void {
      isRemoved = true;
      for (const cell of cells) cell.remove();
    },
  };
}
