/**
 * What a request and the steps of an order make of a certificate. Each pause is stored, so a new leader keeps it. Pure.
 *
 * `acme-client` would sleep through a rate limit in memory. An order is stored as running before it begins, so leaders
 * that crash also back off. An interrupted order is not continued, because its key was only in its worker.
 */
import { create } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import {
  type Certificate,
  type CertificateAssigned,
  CertificateOrderSchema,
} from "#gen/api/blixard/v1/certificate_pb.ts";
import { backoffMs } from "#base/waiting.ts";
import type { OrderFailure } from "#certificate/issuer.ts";
import { assignedOf, serve } from "#kinds/declared/certificate/certificate.ts";
import { lifetimeMs } from "#kinds/declared/certificate/certificate-schedule.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import type { WebCertificate } from "#model/certificate/web-certificate.ts";
import { invalid } from "#model/names.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";

export type OrderOutcome = { readonly state: "issued"; readonly certificate: WebCertificate } | OrderFailure;

const OUTAGE = { initialMs: 5000, maximumMs: 15 * 60_000 };
/** Let's Encrypt allows a name five failed validations at once, and one more every twelve minutes. */
const REFUSAL = { initialMs: 60_000, maximumMs: 6 * 3_600_000 };
/** The longest limit of Let's Encrypt lasts a week. A longer wait is taken for a mistake. */
const MAXIMUM_RETRY_AFTER_MS = 7 * 86_400_000;
/** A renewal that fails gets about ten attempts before the certificate expires, however short that is. */
const MAXIMUM_PAUSE_SHARE = 1 / 30;
const MAXIMUM_PROBLEM_LENGTH = 600;

/** @throws BlixardError INVALID_ARGUMENT */
export function requestRenewal(certificate: ObjectOf<Certificate>): CertificateAssigned {
  const { name } = certificate.metadata;
  if (certificate.spec.chain !== "") {
    const hint = `Replace it with \`blixard certificate update ${name} --chain-file FILE --key-file FILE\`.`;
    throw invalid("name", `certificate ${name} was given, so the cluster cannot renew it`, hint);
  }
  const { order, ...assigned } = assignedOf(certificate);
  const isUnchanged = order === undefined || order.state === "rate_limited";
  return { ...assigned, isRenewalRequested: true, order: isUnchanged ? order : { ...order, pause: undefined } };
}

/** The pause applies if the leader is lost during the order. */
export function beginOrder(
  certificate: ObjectOf<Certificate>,
  { thumbprint, traceId }: { readonly thumbprint: string; readonly traceId: string },
  nowMs: number,
): CertificateAssigned {
  const { attempts = 0, refusals = 0, problem = "" } = certificate.assigned?.order ?? {};
  const times = { time: timeToMessage(nowMs), pause: durationFromMs(backoffMs(attempts, OUTAGE)) };
  const order = create(CertificateOrderSchema, {
    state: "running",
    ...times,
    attempts: attempts + 1,
    refusals,
    problem,
    traceId,
  });
  return { ...assignedOf(certificate), order, obstacle: "", challengeThumbprint: thumbprint };
}

/** Returns undefined if an update has ended the order. */
export function endOrder(
  certificate: ObjectOf<Certificate>,
  outcome: OrderOutcome,
  nowMs: number,
): CertificateAssigned | undefined {
  const assigned = assignedOf(certificate);
  if (assigned.order?.state !== "running") return undefined;
  const ended = { ...assigned.order, state: outcome.state, time: timeToMessage(nowMs) };
  if (outcome.state === "issued") {
    // The pause keeps an authority whose certificates last only a moment from getting orders without end.
    const order = { ...ended, attempts: 0, refusals: 0, problem: "", pause: durationFromMs(OUTAGE.initialMs) };
    return { ...assigned, ...serve(outcome.certificate, nowMs), order, isRenewalRequested: false };
  }
  const pause = durationFromMs(Math.ceil(pauseMsAfter(outcome, assigned, nowMs)));
  const refusals = ended.refusals + Number(isRefusal(outcome));
  return { ...assigned, order: { ...ended, refusals, problem: toClause(outcome.problem), pause } };
}

/** The text comes from the authority, and may quote any web server. */
export function toClause(problem: string): string {
  return problem
    .slice(0, MAXIMUM_PROBLEM_LENGTH)
    .replaceAll(/[\p{C}\s]+/gu, " ")
    .replace(/[. ]+$/, "");
}

function isRefusal({ state, retryAfterMs }: OrderFailure): boolean {
  return state === "refused" || (state === "rate_limited" && retryAfterMs === undefined);
}

function pauseMsAfter(failure: OrderFailure, { order, served }: CertificateAssigned, nowMs: number): number {
  const { attempts = 1, refusals = 0 } = order ?? {};
  const ownMs = isRefusal(failure) ? backoffMs(refusals, REFUSAL) : backoffMs(attempts - refusals - 1, OUTAGE);
  const isServing = served?.receiveTime !== undefined && timeFromMessage(served.expiryTime) > nowMs;
  const limitMs = isServing ? lifetimeMs(served, nowMs) * MAXIMUM_PAUSE_SHARE : Infinity;
  return Math.max(
    OUTAGE.initialMs,
    Math.min(ownMs, limitMs),
    Math.min(failure.retryAfterMs ?? 0, MAXIMUM_RETRY_AFTER_MS),
  );
}
