/**
 * The lines of the proxy's configuration that record requests and begin their traces. `traffic/` reads the records.
 * Pure.
 *
 * A request that is not sampled gets no `traceparent`. Other proxies send one with the flag 00. Its IDs cost a tenth of
 * a bare request. And SDKs follow their parent, so a new route would silently take away 99 % of an application's
 * traces.
 */
import { quote } from "../haproxy/quote.ts";
import { ERROR_FORMAT, planRecordFormat, SAMPLE_FORMAT } from "./request-record.ts";

/** A route says how many of so many requests are sampled. */
export const SAMPLING_SCALE = 1_000_000;
/** Whatever its ratios are, a project gets no more, so that a flood costs neither the daemon nor its backend much. */
export const samplingLimit = { requests: 2000, seconds: 10 } as const;

/** The table `projects` stores it. */
export const SAMPLE_RATE = `gpc0_rate(${samplingLimit.seconds}s)`;

/** Returns lines for a frontend. @param routeName an expression */
export function planRecording(descriptor: number, scheme: string, routeName: string): readonly string[] {
  return [
    `log fd@${descriptor} len 2048 format raw local0`,
    `log-format ${quote(planRecordFormat(scheme, routeName))}`,
    `error-log-format ${quote(ERROR_FORMAT)}`,
    // Browsers open connections that they never use.
    "option dontlognull",
  ];
}

/**
 * Returns the last rules of a backend. The trace context of a client never reaches a VM. A request that is not sampled gets
 * none at all: IDs for it would cost a tenth of its processor time, and would turn off the application's own sampling.
 * @param sampling an expression for the route's part of `SAMPLING_SCALE`
 */
export function planTracing(project: string, sampling: string): readonly string[] {
  const isDrawn = `{ rand(${SAMPLING_SCALE}),sub(txn.sampling) lt 0 }`;
  // The table has no entry for a project without recent samples.
  const isOverLimit = `{ str(${project}),table_gpc0_rate(projects) ge ${samplingLimit.requests} }`;
  return [
    `set-var(txn.sampling) ${sampling}`,
    `set-var-fmt(txn.sample) ${quote(SAMPLE_FORMAT)} if ${isDrawn} !${isOverLimit}`,
    "del-header traceparent",
    "allow unless { var(txn.sample) -m found }",
    `track-sc0 str(${project}) table projects`,
    "sc-inc-gpc0(0)",
    "add-header traceparent %[var(txn.sample),field(1,|)]",
  ].map((rule) => `http-request ${rule}`);
}
