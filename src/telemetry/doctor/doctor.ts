/**
 * `blixard telemetry doctor`, on the node. It sends test data for every signal to every destination and reports each
 * step. It reads the data back from backends that can be queried. Then it checks the metrics page, the clock and the
 * node's own telemetry.
 *
 *   probes (effects) ──→ observations ──→ diagnose… (pure) ──→ finding and fix
 *
 * Test data is sent without queues or retries, so that every failure is visible. At the end, one more request goes over
 * each connection that the node really uses, because an old connection can be dead while a new one works. Results
 * contain no headers or tokens. Only one diagnosis runs at a time, and each has a deadline.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError, messageOf } from "#base/errors.ts";
import type { SpanResource, SpanScope } from "#model/telemetry/recorded-span.ts";
import type { CardinalityReport } from "../metrics/cardinality.ts";
import type { DestinationStatus } from "../otlp/destination-status.ts";
import { otlpSignals, resolveDestination, type OtlpSignal } from "../otlp/destination.ts";
import { chooseProxy, type ProxyVariables, targetOfUrl } from "#config/proxy.ts";
import { connectionOutcome, type SendOutcome } from "../otlp/send-outcome.ts";
import { prometheusIdentity } from "../resource/prometheus-identity.ts";
import type { DoctorOptions as BackendOptions, OtlpOptions } from "../telemetry-options.ts";
import { createCanary, type Canary } from "./canary.ts";
import { skipped, summarize, type DoctorCheck, type DoctorEvent, type DoctorStep } from "./check.ts";
import {
  checkDestination,
  clockObservation,
  groupRoutes,
  sendCanary,
  timed,
  type DestinationTools,
  type DoctorTiming,
  type Route,
} from "./destination-checks.ts";
import { diagnoseCardinality, diagnoseClock, diagnoseDelivery } from "./diagnose-node.ts";
import { found, noSubject, type Verdict } from "./findings.ts";
import { requestSmall } from "./http-request.ts";
import { inOrder } from "./in-order.ts";
import { createNetworkProbes, type NetworkProbes } from "./network-probes.ts";
import { backendNames, readBack, withoutCredentials, type BackendKind, type SeriesLabels } from "./read-back.ts";
import { checkDuplicates, checkPage } from "./scrape-checks.ts";

export interface Doctor {
  /**
   * Ends with a summary. If it is ended early (`return`, `signal`), it stops everything that still runs.
   * @throws BlixardError TOO_MANY_REQUESTS while another diagnosis runs, SHUTTING_DOWN when `signal` is aborted
   */
  diagnose(options: {
    readonly timeoutMs: number;
    readonly signal: AbortSignal;
  }): AsyncGenerator<DoctorEvent, void, void>;
}

export interface DoctorOptions {
  readonly destinations: Readonly<Record<OtlpSignal, readonly OtlpOptions[]>>;
  readonly backends: BackendOptions;
  readonly resource: SpanResource;
  readonly scope: SpanScope;
  readonly clock: Clock;
  /** Environment of the process, for the proxies to the backends. Default empty. */
  readonly environment?: ProxyVariables;
  /** Absent if no node runs: then only destinations are checked. */
  readonly node?: NodeFacts;
  /** Default: the real network. */
  readonly probes?: NetworkProbes;
  readonly timing?: Partial<DoctorTiming>;
}

/** State of the node's own telemetry. */
export interface NodeFacts {
  /** URL of the node's metrics page; undefined if there is none. */
  pageUrl(): string | undefined;
  /** URL for Prometheus's discovery; undefined if there is no metrics page. */
  discoveryUrl(): string | undefined;
  status(): readonly DestinationStatus[];
  /** Sends one request over the real connection of a signal; undefined if there is none. */
  tryOut(status: DestinationStatus, request: Uint8Array, abort: AbortSignal): Promise<SendOutcome> | undefined;
  /** Undefined if metrics are disabled. */
  cardinality(): CardinalityReport | undefined;
}

const defaultTiming: DoctorTiming = { networkMs: 5_000, sendMs: 10_000, inquiryMs: 7_000, readBackMs: 20_000 };
/** Backends are no longer queried when only this much time is left. */
const RESERVE_MS = 1_000;
const MAXIMUM_ROUTES = 48;
const PAGE_TIMEOUT_MS = 10_000;

export function createDoctor(options: DoctorOptions): Doctor {
  let busy = false;
  return {
    async *diagnose({ timeoutMs, signal }) {
      if (busy) {
        throw new BlixardError("TOO_MANY_REQUESTS", "another diagnosis runs on this node", {
          hint: "Wait until it is done. It takes at most 30 seconds, unless a longer timeout was set.",
        });
      }
      busy = true;
      try {
        yield* new Diagnosis(options, timeoutMs, signal).run();
      } finally {
        busy = false;
      }
    },
  };
}

class Diagnosis {
  readonly #options: DoctorOptions;
  readonly #canary: Canary;
  readonly #deadlineMs: number;
  readonly #callerSignal: AbortSignal;
  readonly #timeout: AbortSignal;
  readonly #abandoned = new AbortController();
  /** Any of the three. */
  readonly #signal: AbortSignal;
  readonly #tools: DestinationTools;
  readonly #checks: DoctorCheck[] = [];
  readonly #acknowledged: Route[] = [];
  /** The test metric, as stored in Prometheus. */
  #pushed: SeriesLabels | undefined;

  constructor(options: DoctorOptions, timeoutMs: number, signal: AbortSignal) {
    const { scope, clock } = options;
    this.#options = options;
    this.#callerSignal = signal;
    this.#deadlineMs = clock.monotonicMs() + timeoutMs;
    this.#timeout = AbortSignal.timeout(timeoutMs);
    this.#signal = AbortSignal.any([signal, this.#timeout, this.#abandoned.signal]);
    this.#canary = createCanary(this.#options);
    this.#tools = {
      probes: options.probes ?? createNetworkProbes(),
      userAgent: `${scope.name}/${scope.version ?? ""}`,
      clock,
      canary: this.#canary,
      timing: { ...defaultTiming, ...options.timing },
      signal: this.#signal,
      abandon: () => this.#abandoned.abort(),
      onAcknowledged: (route) => this.#acknowledged.push(route),
    };
  }

  async *run(): AsyncGenerator<DoctorEvent, void, void> {
    try {
      for await (const check of this.#allChecks()) {
        this.#checks.push(check);
        yield { kind: "check", check };
      }
    } finally {
      await this.#endCanary();
    }
    if (this.#callerSignal.aborted) throw new BlixardError("CANCELLED", "the diagnosis was cancelled");
    yield { kind: "summary", summary: summarize(this.#checks, this.#canary.traceId) };
  }

  async *#allChecks(): AsyncGenerator<DoctorCheck, void, void> {
    const routes: Route[] = [];
    yield* this.#resolveRoutes(routes);
    yield* this.#inOrder(groupRoutes(routes).map((group) => checkDestination(group, this.#tools)));
    yield* this.#readBack();
    if (this.#options.node !== undefined) yield* this.#checkNode(this.#options.node);
    if (this.#timeout.aborted && !this.#callerSignal.aborted) {
      yield nodeCheck("deadline", found("deadline_exceeded", "the time limit was reached before all checks were done"));
    }
  }

  #inOrder(checks: readonly AsyncGenerator<DoctorCheck, void, void>[]): AsyncGenerator<DoctorCheck, void, void> {
    return inOrder(checks, this.#tools.abandon);
  }

  *#resolveRoutes(routes: Route[]): Generator<DoctorCheck, void, void> {
    for (const signal of otlpSignals) {
      for (const otlp of this.#options.destinations[signal]) {
        try {
          const delta = signal === "metrics" && otlp.temporality !== undefined && otlp.temporality !== "cumulative";
          routes.push({ signal, destination: resolveDestination(otlp, signal), delta });
        } catch (error) {
          yield { ...nodeCheck("configuration", found("destination_invalid", messageOf(error))), signal };
        }
      }
    }
    if (routes.length === 0) yield nodeCheck("configuration", found("no_destination", "nothing is exported over OTLP"));
    const surplus = routes.splice(MAXIMUM_ROUTES).length;
    if (surplus > 0) yield nodeCheck("configuration", skipped(`${surplus} more destinations were not checked`));
  }

  async *#readBack(): AsyncGenerator<DoctorCheck, void, void> {
    const { prometheusUrl, jaegerUrl, tempoUrl } = this.#options.backends;
    const backends = [
      { kind: "jaeger", url: jaegerUrl, signal: "traces" },
      { kind: "tempo", url: tempoUrl, signal: "traces" },
      { kind: "prometheus", url: prometheusUrl, signal: "metrics" },
    ] as const;
    yield* this.#inOrder(
      backends.flatMap(({ kind, url, signal }) => (url === undefined ? [] : [this.#readBackFrom(kind, url, signal)])),
    );
    if (this.#signal.aborted) return;
    for (const signal of otlpSignals) {
      if (!this.#acknowledged.some((route) => route.signal === signal)) continue;
      if (backends.some((backend) => backend.signal === signal && backend.url !== undefined)) continue;
      const verdict = skipped(`no backend is configured to check ${signal}`);
      yield { ...nodeCheck("read_back", verdict), signal };
    }
  }

  async *#readBackFrom(kind: BackendKind, url: string, signal: OtlpSignal): AsyncGenerator<DoctorCheck, void, void> {
    const target = `${kind} ${withoutCredentials(url)}`;
    if (!this.#acknowledged.some((route) => route.signal === signal)) {
      const verdict = skipped(`no destination accepted the test data for ${signal}`);
      yield { target, signal, step: "read_back", ...verdict, durationMs: 0 };
      return;
    }
    const { clock } = this.#options;
    const { value, durationMs } = await timed(clock, () =>
      readBack({
        kind,
        url,
        canary: this.#canary,
        fetch: this.#fetch,
        clock,
        timeoutMs: Math.min(this.#tools.timing.readBackMs, this.#deadlineMs - RESERVE_MS - clock.monotonicMs()),
        signal: this.#signal,
      }),
    );
    if (this.#signal.aborted) return;
    this.#pushed ??= value.series;
    const clockCheck = value.response === undefined ? undefined : await this.#compareClocks(target, url);
    // If the clocks differ, backends may refuse or hide the data. The finding about the clock covers this.
    const isForeseen = value.verdict.finding === "not_read_back" && clockCheck?.finding === "clock_skew";
    const verdict = isForeseen
      ? skipped(`${backendNames[kind]} does not have it, because of the clock difference`)
      : value.verdict;
    yield { target, signal, step: "read_back", ...verdict, durationMs };
    if (clockCheck !== undefined) yield clockCheck;
  }

  async #compareClocks(target: string, url: string): Promise<DoctorCheck | undefined> {
    const { clock } = this.#options;
    const beforeMs = clock.now();
    const response = await this.#fetch(url, this.#signal).catch(() => undefined);
    const observation = clockObservation(beforeMs, clock.now(), response?.dateMs);
    if (observation === undefined) return undefined;
    return { target, step: "clock", ...diagnoseClock(observation), durationMs: clock.now() - beforeMs };
  }

  async *#checkNode(node: NodeFacts): AsyncGenerator<DoctorCheck, void, void> {
    const { clock, resource, backends } = this.#options;
    if (this.#signal.aborted) return;
    const within = AbortSignal.any([this.#signal, AbortSignal.timeout(PAGE_TIMEOUT_MS)]);
    yield scrapeCheck("page", await timed(clock, () => checkPage(node.pageUrl(), within)));
    const { prometheusUrl } = backends;
    const identity = prometheusIdentity(resource);
    if (prometheusUrl !== undefined && identity.instance !== "" && !this.#signal.aborted) {
      const isExporting = otlpSignals.some((signal) => this.#options.destinations[signal].length > 0);
      const discoveryUrl = isExporting ? node.discoveryUrl() : undefined;
      const pushed = this.#pushed;
      const isPushing = this.#options.destinations.metrics.length > 0;
      const scrapedOnlyBy = isPushing || node.pageUrl() === undefined ? undefined : node.discoveryUrl();
      const about = { prometheusUrl, identity, discoveryUrl, scrapedOnlyBy, pushed };
      const query = { ...about, fetch: this.#fetch, signal: within };
      yield scrapeCheck("duplicates", await timed(clock, () => checkDuplicates(query)));
    } else if (node.pageUrl() !== undefined && this.#options.destinations.metrics.length > 0) {
      const verdict = skipped("metrics are both scraped and pushed; to check for duplicates, set prometheus_url");
      yield scrapeCheck("duplicates", { value: verdict, durationMs: 0 });
    }
    const attempts = node.status().map(async (status) => ({ status, attempt: await this.#tryOut(node, status) }));
    for (const { status, attempt } of await Promise.all(attempts)) {
      if (this.#signal.aborted) return;
      const subject = { ...noSubject, signals: [status.signal], section: status.signal, origin: status.destination };
      for (const { step, verdict } of diagnoseDelivery(status, subject, attempt)) {
        yield { target: status.destination, signal: status.signal, step, ...verdict, durationMs: 0 };
      }
    }
    if (!this.#checks.some(({ step }) => step === "clock"))
      yield nodeCheck("clock", skipped("no destination reported its time"));
    yield nodeCheck("cardinality", diagnoseCardinality(node.cardinality()));
  }

  async #tryOut(node: NodeFacts, status: DestinationStatus): Promise<SendOutcome | undefined> {
    const canary = createCanary(this.#options);
    const timeout = AbortSignal.timeout(this.#tools.timing.inquiryMs);
    // Ending a series that a backend never saw has no effect.
    const request = status.signal === "metrics" ? canary.encodeEnd() : canary.encode(status.signal);
    const outcome = await node.tryOut(status, request, AbortSignal.any([this.#signal, timeout]));
    return timeout.aborted ? connectionOutcome({ code: "timeout", message: "" }) : outcome;
  }

  /** Ends the test metric's series at all destinations that accepted it. */
  async #endCanary(): Promise<void> {
    const metrics = this.#acknowledged.filter((route) => route.signal === "metrics");
    const timing = { ...this.#tools.timing, sendMs: RESERVE_MS };
    const tools = { ...this.#tools, timing, signal: AbortSignal.timeout(RESERVE_MS) };
    await Promise.all(metrics.map((route) => sendCanary(route, this.#canary.encodeEnd(), tools)));
  }

  readonly #fetch = (url: string, signal: AbortSignal) =>
    requestSmall({
      url,
      proxy: chooseProxy(targetOfUrl(url), this.#options.environment ?? {}),
      signal: AbortSignal.any([signal, AbortSignal.timeout(this.#tools.timing.inquiryMs)]),
    });
}

function nodeCheck(step: DoctorStep, verdict: Verdict): DoctorCheck {
  return { target: "node", step, ...verdict, durationMs: 0 };
}

function scrapeCheck(step: DoctorStep, { value, durationMs }: { value: Verdict; durationMs: number }): DoctorCheck {
  return { target: "scrape", step, ...value, durationMs };
}
