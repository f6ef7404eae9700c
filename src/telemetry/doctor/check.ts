/** Results of the doctor: one for each check. */
import type { OtlpSignal } from "../otlp/destination.ts";
import type { CheckOutcome, Verdict } from "./findings.ts";

/** The steps are in the order of execution. */
export type DoctorStep =
  | "configuration"
  | "resolve"
  | "connect"
  | "tls"
  | "send"
  | "authenticate"
  | "acknowledge"
  | "read_back"
  | "page"
  | "duplicates"
  | "clock"
  | "delivery"
  | "queue"
  | "spool"
  | "drops"
  | "cardinality"
  | "deadline";

/** Every doctor reports its checks in this form. */
export interface Check extends Omit<Verdict, "finding"> {
  readonly target: string;
  readonly step: string;
  readonly finding?: string;
  readonly durationMs: number;
}

export interface DoctorCheck extends Verdict {
  /** A destination without its credentials, a backend, `scrape` or `node`. */
  readonly target: string;
  /** Absent if the check concerns no signal, or all of them. */
  readonly signal?: OtlpSignal;
  readonly step: DoctorStep;
  readonly durationMs: number;
}

export interface DoctorSummary {
  readonly outcome: CheckOutcome;
  readonly ok: number;
  readonly warnings: number;
  readonly failed: number;
  readonly skipped: number;
  /** Trace ID of the test data. */
  readonly traceId: string;
}

export type DoctorEvent =
  | { readonly kind: "check"; readonly check: DoctorCheck }
  /** This is the last check. */
  | { readonly kind: "summary"; readonly summary: DoctorSummary };

export function ok(message: string): Verdict {
  return { outcome: "ok", message };
}

export function skipped(message: string): Verdict {
  return { outcome: "skipped", message };
}

/** The worst outcome; `ok` if there were no checks. */
export function summarize(checks: readonly Pick<Check, "outcome">[], traceId: string): DoctorSummary {
  const count = (outcome: CheckOutcome): number => checks.filter((check) => check.outcome === outcome).length;
  const failed = count("failed");
  const warnings = count("warning");
  const okCount = count("ok");
  const skippedCount = count("skipped");
  const worst = failed > 0 ? "failed" : warnings > 0 ? "warning" : okCount > 0 ? "ok" : "skipped";
  return { outcome: worst, ok: okCount, warnings, failed, skipped: skippedCount, traceId };
}
