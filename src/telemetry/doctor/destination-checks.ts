/**
 * Checks one destination step by step: address, port, TLS, clock, then test data for every signal. If a step fails,
 * further probes find out why, so that the finding names the mistake and not its symptom.
 */
import type { Clock } from "#base/clock.ts";
import { unlessThrown } from "#base/errors.ts";
import { otlpSignals, type Destination, type OtlpSignal, originOf } from "../otlp/destination.ts";
import { parseExportResponse } from "../otlp/export-response.ts";
import { revealHeaders } from "../otlp/http-transport.ts";
import type { SendOutcome } from "../otlp/send-outcome.ts";
import { createTransport } from "../otlp/signal-sender.ts";
import type { Canary } from "./canary.ts";
import { skipped, type DoctorCheck, type DoctorStep } from "./check.ts";
import type { Verdict, Subject } from "./findings.ts";
import {
  PROMETHEUS_BASE,
  diagnoseAcknowledgement,
  diagnoseAuthentication,
  diagnoseSend,
  hasMetHttp,
  leavesProtocolOpen,
} from "./diagnose-export.ts";
import { diagnoseConnect, diagnoseResolve, diagnoseTls } from "./diagnose-network.ts";
import { diagnoseClock } from "./diagnose-node.ts";
import { shapeOfCredentials } from "./header-shape.ts";
import { requestSmall } from "./http-request.ts";
import { inOrder } from "./in-order.ts";
import type { NetworkProbes } from "./network-probes.ts";
import type { ClockObservation, PathAnswer, PathObservation, SendObservation } from "./observations.ts";

/** The route of one signal to a destination. */
export interface Route {
  readonly signal: OtlpSignal;
  readonly destination: Destination;
  /** Metrics only: sums are sent as deltas. */
  readonly delta: boolean;
}

/** Routes that differ only in their path. */
export type RouteGroup = readonly [Route, ...Route[]];

export interface DoctorTiming {
  /** The time limit for each step: name lookup, connection, handshake. */
  readonly networkMs: number;
  /** The time limit for the test data of one signal. The destination's own timeout applies if it is shorter. */
  readonly sendMs: number;
  /** The time limit for the probes after a failure. */
  readonly inquiryMs: number;
  /** Time until backends must have the test data. */
  readonly readBackMs: number;
}

export interface DestinationTools {
  readonly probes: NetworkProbes;
  readonly userAgent: string;
  readonly clock: Clock;
  readonly canary: Canary;
  readonly timing: DoctorTiming;
  /** Aborted when the diagnosis ends. The result of a probe that is aborted is ignored. */
  readonly signal: AbortSignal;
  /** Aborts everything that is still running. */
  readonly abandon: () => void;
  /** The destination accepted the signal's test data. */
  readonly onAcknowledged: (route: Route) => void;
}

/** Grouped by port and protocol, in their original order. */
export function groupRoutes(routes: readonly Route[]): readonly RouteGroup[] {
  const keyOf = ({ destination: { protocol, secure, host, port, tls } }: Route): string =>
    JSON.stringify([protocol, secure, host, port, tls.certificateAuthorities, tls.clientCertificate]);
  return [...Map.groupBy(routes, keyOf).values()].flatMap(([first, ...rest]) =>
    first === undefined ? [] : [[first, ...rest] as const],
  );
}

export async function* checkDestination(
  group: RouteGroup,
  tools: DestinationTools,
): AsyncGenerator<DoctorCheck, void, void> {
  const [{ destination }] = group;
  const subject = subjectOf(group);
  const target = targetOf(destination);
  let passed = true;
  let connected = false;
  for await (const { step, verdict, durationMs } of checkConnection(destination, subject, tools)) {
    passed &&= verdict.outcome !== "failed";
    connected ||= step === "connect" && passed;
    yield { target, step, ...verdict, durationMs };
  }
  if (tools.signal.aborted) return;
  // The clock is also checked after a TLS failure, because it can be the reason.
  const clock = await timed(tools.clock, async () => (connected ? measureClock(destination, tools) : undefined));
  if (clock.value !== undefined) {
    yield { target, step: "clock", ...diagnoseClock(clock.value), durationMs: clock.durationMs };
  }
  const sends = group.map((route) => checkRoute(route, subjectOf([route], subject.section), passed, tools));
  yield* inOrder(sends, tools.abandon);
}

interface StepResult {
  readonly step: DoctorStep;
  readonly verdict: Verdict;
  readonly durationMs: number;
}

/** Stops at the first failure. */
async function* checkConnection(
  destination: Destination,
  subject: Subject,
  tools: DestinationTools,
): AsyncGenerator<StepResult, void, void> {
  const { probes, clock, timing, signal } = tools;
  const within = (timeoutMs: number): AbortSignal => AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)]);
  // If there is a proxy, it resolves the destination's name.
  const host = destination.proxy?.host ?? destination.host;
  const resolved = await timed(clock, () => probes.resolve(host, within(timing.networkMs)));
  if (signal.aborted) return;
  yield { step: "resolve", verdict: diagnoseResolve(resolved.value, subject), durationMs: resolved.durationMs };
  if (resolved.value.kind === "failed") return;
  const connected = await timed(clock, () => probes.connect(destination, within(timing.networkMs)));
  if (signal.aborted) return;
  yield { step: "connect", verdict: diagnoseConnect(connected.value, subject), durationMs: connected.durationMs };
  if (connected.value.kind === "failed" || !destination.secure) return;
  const { value: tls, durationMs } = await timed(clock, () => probes.tls(destination, within(timing.networkMs)));
  const portProtocol =
    tls.kind === "failed" ? await probes.portProtocol(destination, false, within(timing.inquiryMs)) : undefined;
  if (signal.aborted) return;
  yield { step: "tls", verdict: diagnoseTls(tls, subject, portProtocol), durationMs };
}

async function* checkRoute(
  route: Route,
  subject: Subject,
  isReachable: boolean,
  tools: DestinationTools,
): AsyncGenerator<DoctorCheck, void, void> {
  const { clock, signal } = tools;
  const about = { target: targetOf(route.destination, route.signal), signal: route.signal };
  if (signal.aborted) return;
  if (!isReachable) {
    yield { ...about, step: "send", ...skipped("an earlier step failed"), durationMs: 0 };
    return;
  }
  const sent = await timed(clock, () => sendCanary(route, tools.canary.encode(route.signal), tools));
  if (signal.aborted) return;
  const observation = await observe(route, sent.value, tools);
  if (signal.aborted) return;
  const send = diagnoseSend(observation, subject);
  yield { ...about, step: "send", ...send, durationMs: sent.durationMs };
  if (send.outcome !== "ok") return;
  const authentication = diagnoseAuthentication(observation, subject);
  yield { ...about, step: "authenticate", ...authentication, durationMs: 0 };
  if (authentication.outcome !== "ok") return;
  const acknowledgement = diagnoseAcknowledgement(observation, subject);
  if (acknowledgement.outcome !== "failed") tools.onAcknowledged(route);
  yield { ...about, step: "acknowledge", ...acknowledgement, durationMs: 0 };
}

/** One attempt with a separate transport. */
export async function sendCanary(
  route: Route,
  bytes: Uint8Array,
  tools: Pick<DestinationTools, "userAgent" | "timing" | "signal">,
): Promise<SendOutcome> {
  const timeoutMs = Math.min(route.destination.timeoutMs, tools.timing.sendMs);
  const transport = createTransport({ ...route.destination, timeoutMs }, route.signal, tools.userAgent);
  try {
    return await transport.send(bytes, tools.signal);
  } finally {
    transport.close();
  }
}

/** The result of the test data. If it is ambiguous, also the results of further probes. */
async function observe(route: Route, outcome: SendOutcome, tools: DestinationTools): Promise<SendObservation> {
  const { destination, delta } = route;
  const { probes, timing } = tools;
  const signal = AbortSignal.any([tools.signal, AbortSignal.timeout(timing.inquiryMs)]);
  const open = leavesProtocolOpen(outcome);
  const [tls, portProtocol] = await Promise.all([
    open && destination.secure ? probes.tls(destination, signal) : undefined,
    open ? probes.portProtocol(destination, destination.secure, signal) : undefined,
  ]);
  const observation: SendObservation = {
    outcome,
    authorization: shapeOfCredentials(destination.headers),
    delta,
    ...(tls?.kind === "established" ? { application: tls.application } : {}),
    ...(portProtocol === undefined ? {} : { portProtocol }),
  };
  const isNotFound = "errorType" in outcome && outcome.errorType === "404";
  if (!isNotFound && !hasMetHttp(observation, subjectOf([route]))) return observation;
  return { ...observation, paths: await askOtherPaths(route, signal) };
}

/**
 * Sends empty requests to other paths, with the credentials of their port. Without credentials, a protected port would
 * refuse every path.
 */
async function askOtherPaths({ destination, signal }: Route, abort: AbortSignal): Promise<PathObservation> {
  const own = `/v1/${signal}`;
  const path = destination.protocol === "grpc" ? own : pathWithoutQuery(destination);
  const ask = async (other: string): Promise<PathAnswer> => {
    try {
      const { statusCode, contentType, body } = await requestSmall({
        url: `${originOf(destination)}${other}`,
        method: "POST",
        headers: { ...revealHeaders(destination), "content-type": "application/x-protobuf" },
        certificateAuthorities: destination.tls.certificateAuthorities,
        proxy: destination.proxy,
        signal: abort,
      });
      // Web interfaces often return their start page for unknown paths.
      const isPage = statusCode === 200 && (contentType.startsWith("text/html") || isOtherJson(contentType, body));
      return isPage || statusCode === 404 || statusCode === 405 ? "missing" : "there";
    } catch {
      return "silent";
    }
  };
  if (!path.endsWith(own)) return { otherSignals: [] };
  const base = path.slice(0, -own.length);
  const others = otlpSignals.filter((other) => other !== signal);
  const [ownPath, belowOtlp, belowPrometheus, ...otherSignals] = await Promise.all([
    destination.protocol === "grpc" ? ask(own) : undefined,
    base === "" ? ask(`/otlp${own}`) : undefined,
    base === "" ? ask(`${PROMETHEUS_BASE}/v1/metrics`) : undefined,
    ...others.map((other) => ask(`${base}/v1/${other}`)),
  ]);
  return { own: ownPath, belowOtlp, belowPrometheus, otherSignals };
}

/** For example, a health check that accepts every request. */
function isOtherJson(contentType: string, body: Buffer): boolean {
  if (!contentType.startsWith("application/json")) return false;
  return unlessThrown(() => parseExportResponse("traces", body, "json")) === undefined;
}

/** Reads the time from the `Date` header of any response; undefined if there is none. gRPC servers do not send it. */
async function measureClock(destination: Destination, tools: DestinationTools): Promise<ClockObservation | undefined> {
  if (destination.protocol === "grpc") return undefined;
  const beforeMs = tools.clock.now();
  try {
    const { dateMs } = await requestSmall({
      url: `${originOf(destination)}${pathWithoutQuery(destination)}`,
      // The request contains no secrets. The certificate is not checked, because a wrong clock may be the reason for
      // its refusal.
      trustAnyCertificate: true,
      proxy: destination.proxy,
      maximumBytes: 0,
      signal: AbortSignal.any([tools.signal, AbortSignal.timeout(tools.timing.inquiryMs)]),
    });
    return clockObservation(beforeMs, tools.clock.now(), dateMs);
  } catch {
    return undefined;
  }
}

/** @param dateMs time in the response, rounded down to whole seconds by the sender */
export function clockObservation(
  beforeMs: number,
  afterMs: number,
  dateMs: number | undefined,
): ClockObservation | undefined {
  if (dateMs === undefined) return undefined;
  return { skewMs: (beforeMs + afterMs) / 2 - (dateMs + 500), uncertaintyMs: 500 + (afterMs - beforeMs) / 2 };
}

function subjectOf(routes: RouteGroup, section?: OtlpSignal): Subject {
  const [{ destination, signal }] = routes;
  const signals = routes.map((route) => route.signal);
  return {
    signals,
    // Metrics and logs use the tracing endpoint by default.
    section: section ?? (signals.includes("traces") ? "traces" : signal),
    origin: originOf(destination),
    host: destination.host,
    port: destination.port,
    secure: destination.secure,
    protocol: destination.protocol === "grpc" ? "grpc" : "http",
    ...(destination.proxy === undefined ? {} : { proxy: destination.proxy.display }),
    path: pathWithoutQuery(destination),
  };
}

/** gRPC has no path of its own. */
function pathWithoutQuery(destination: Destination): string {
  return destination.protocol === "grpc" ? "" : (destination.path.split("?", 1)[0] ?? "");
}

/** Without `signal`, the key identifies the port; with it, also the base path. */
function targetOf(destination: Destination, signal?: OtlpSignal): string {
  const origin = originOf(destination);
  if (destination.protocol === "grpc") return `grpc ${origin}`;
  if (signal === undefined) return origin;
  const path = pathWithoutQuery(destination);
  const own = `/v1/${signal}`;
  return origin + (path.endsWith(own) ? path.slice(0, -own.length) : path);
}

export async function timed<T>(
  clock: Clock,
  work: () => Promise<T>,
): Promise<{ readonly value: T; readonly durationMs: number }> {
  const startedMs = clock.monotonicMs();
  const value = await work();
  return { value, durationMs: clock.monotonicMs() - startedMs };
}
