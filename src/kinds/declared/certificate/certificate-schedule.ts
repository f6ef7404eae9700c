/** Decides when a certificate needs an order, and when it counts as expiring. The leader and the status share this. Pure. */
import { durationMs } from "@bufbuild/protobuf/wkt";
import type { Certificate, ServedCertificate } from "#gen/api/blixard/v1/certificate_pb.ts";
import { isInFuture } from "#base/clock.ts";
import { covers } from "#model/certificate/web-certificate.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import type { ObjectOf } from "../../kind.ts";

/** `hosts`: no certificate was issued for the present names yet. */
export type OrderReason = "hosts" | "request" | "renewal";

/** These are shares of the lifetime, so they suit certificates for a year and for an hour. */
const RENEWAL_SHARE = 2 / 3;
/** The alert BlixardRouteCertificateExpiring has the same limits. */
const EXPIRING = { share: 1 / 6, maximumMs: 30 * 86_400_000 };

/** Returns undefined for a given certificate. The time may have passed. */
export function nextOrderOf(
  certificate: ObjectOf<Certificate>,
  nowMs: number,
): { readonly reason: OrderReason; readonly timeMs: number } | undefined {
  const { metadata, spec, assigned } = certificate;
  if (spec.chain !== "") return undefined;
  const { served, order, isRenewalRequested } = assigned ?? {};
  const pause = isInFuture(timeFromMessage(order?.time), nowMs) ? undefined : order?.pause;
  const earliestMs = pause === undefined ? 0 : timeFromMessage(order?.time) + durationMs(pause);
  const soonMs = Math.max(earliestMs, Math.min(timeFromMessage(metadata.updated?.time), nowMs));
  if (served?.receiveTime === undefined || uncoveredHosts(certificate).length > 0)
    return { reason: "hosts", timeMs: soonMs };
  const renewalMs = renewalTimeMs(served, nowMs);
  if (isRenewalRequested === true && renewalMs > nowMs) return { reason: "request", timeMs: soonMs };
  return { reason: "renewal", timeMs: Math.max(earliestMs, renewalMs) };
}

export function uncoveredHosts({ spec, assigned }: ObjectOf<Certificate>): readonly string[] {
  return spec.hosts.filter((host) => !covers(assigned?.served?.names ?? [], host));
}

/** Authorities date certificates back, so a short one would be due at once if the time before its arrival counted. */
export function lifetimeMs({ startTime, receiveTime, expiryTime }: ServedCertificate, nowMs: number): number {
  const isArrivalKnown = receiveTime !== undefined && !isInFuture(timeFromMessage(receiveTime), nowMs);
  return timeFromMessage(expiryTime) - timeFromMessage(isArrivalKnown ? receiveTime : startTime);
}

function renewalTimeMs(served: ServedCertificate, nowMs: number): number {
  return Math.round(timeFromMessage(served.expiryTime) - lifetimeMs(served, nowMs) * (1 - RENEWAL_SHARE));
}

/** A certificate that only stands in for the ordered one does not make it valid. */
export function stateOfCertificate(certificate: ObjectOf<Certificate>, nowMs: number) {
  const state = stateOfServed(certificate, nowMs);
  const standsIn = certificate.spec.chain === "" && certificate.assigned?.served?.receiveTime === undefined;
  return state === "valid" && standsIn ? "pending" : state;
}

/** Returns the state as the clients of this host see it. */
export function stateForHost(certificate: ObjectOf<Certificate>, host: string, nowMs: number) {
  return covers(certificate.assigned?.served?.names ?? [], host) ? stateOfServed(certificate, nowMs) : "pending";
}

function stateOfServed({ assigned }: ObjectOf<Certificate>, nowMs: number) {
  if (assigned?.served === undefined) return "pending";
  const leftMs = timeFromMessage(assigned.served.expiryTime) - nowMs;
  if (leftMs <= 0) return "expired";
  return leftMs < Math.min(lifetimeMs(assigned.served, nowMs) * EXPIRING.share, EXPIRING.maximumMs)
    ? "expiring"
    : "valid";
}
