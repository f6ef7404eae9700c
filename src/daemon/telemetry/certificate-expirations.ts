/**
 * Metric with the expiry times of the certificates in use. A file that was renewed but not reloaded still triggers the
 * alert.
 */
import { X509Certificate } from "node:crypto";
import { nodeCertificateExpirationTimestamp } from "#gen/telemetry/metrics.ts";
import type { Metrics } from "#telemetry/port.ts";

type CertificateRole =
  (typeof nodeCertificateExpirationTimestamp)["attributes"]["blixard.certificate.role"]["values"][number];

/** Metrics cannot be read back, and may be disabled. Tests run several nodes in one process. */
const expiryTimesMs = new WeakMap<Metrics, Map<CertificateRole, number>>();

/** Returns the expiry times of the certificates that the node with these metrics uses. */
export function listCertificates(metrics: Metrics): Map<CertificateRole, number> {
  return expiryTimesMs.getOrInsertComputed(metrics, () => new Map());
}

/**
 * @param texts PEM; undefined for those that are not configured. Of several certificates, the first to expire counts
 */
export function reportCertificates(
  metrics: Metrics,
  role: CertificateRole,
  texts: readonly (string | undefined)[],
): void {
  const expirations = texts.flatMap((text) => (text === undefined ? [] : (expirationSeconds(text, role) ?? [])));
  if (expirations.length === 0) return;
  listCertificates(metrics).set(role, Math.min(...expirations) * 1_000);
  metrics.bind(nodeCertificateExpirationTimestamp, { "blixard.certificate.role": role }).set(Math.min(...expirations));
}

/** Call this for certificates that are no longer used. Nobody renews them, so they would trigger the alert. */
export function forgetCertificates(metrics: Metrics, role: CertificateRole): void {
  listCertificates(metrics).delete(role);
  metrics.bind(nodeCertificateExpirationTimestamp, { "blixard.certificate.role": role }).remove();
}

/**
 * A chain is invalid as soon as one certificate expires. A bundle of authorities is valid until the last one expires,
 * because old and new ones overlap.
 */
function expirationSeconds(pem: string, role: CertificateRole): number | undefined {
  const times = pem
    .match(/-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----[^-]+-----END (?:TRUSTED |X509 )?CERTIFICATE-----/g)
    ?.flatMap((text) => timeOf(text) ?? []);
  if (times === undefined || times.length === 0) return undefined;
  return (role.endsWith("_ca") ? Math.max(...times) : Math.min(...times)) / 1_000;
}

/** Unix time in ms. Undefined for invalid certificates, which other code reports. */
function timeOf(pem: string): number | undefined {
  try {
    return new X509Certificate(pem).validToDate.getTime();
  } catch {
    return undefined;
  }
}
