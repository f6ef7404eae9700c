/** Turns the results of the network probes into findings. Pure. */
import { isIP } from "node:net";
import { found, type Subject, type Verdict } from "./findings.ts";
import { ok } from "./check.ts";
import type {
  CertificateObservation,
  ConnectObservation,
  PortProtocol,
  ResolveObservation,
  TlsObservation,
} from "./observations.ts";

const MAXIMUM_NAMED = 3;

export function diagnoseResolve(observation: ResolveObservation, subject: Subject): Verdict {
  if (subject.proxy !== undefined) {
    if (observation.kind === "resolved") return ok(`${subject.host} is reached through the proxy ${subject.proxy}`);
    return found("proxy_unreachable", `the proxy ${subject.proxy} has no address (${observation.code})`, subject);
  }
  if (observation.kind === "resolved") {
    const { addresses } = observation;
    if (addresses[0] === subject.host) return ok("an IP address; no lookup needed");
    const named = addresses.slice(0, MAXIMUM_NAMED).join(", ");
    return ok(`${subject.host} is ${named}${addresses.length > MAXIMUM_NAMED ? ", …" : ""}`);
  }
  const why = observation.code === "timeout" ? "the DNS server does not respond" : observation.code;
  return found("name_unknown", `${subject.host} has no address (${why})`, subject);
}

const UNREACHABLE = new Set(["EHOSTUNREACH", "ENETUNREACH", "ENETDOWN", "EACCES", "EPERM", "EHOSTDOWN"]);

export function diagnoseConnect(observation: ConnectObservation, subject: Subject): Verdict {
  const where = `${subject.host}:${subject.port}`;
  if (observation.kind === "connected") return ok(`connected to port ${subject.port}`);
  const { code, message } = observation;
  if (code === "ERR_PROXY_UNREACHABLE") return found("proxy_unreachable", message, subject);
  if (code === "ERR_PROXY_REFUSED") return found("proxy_refuses", message, subject);
  if (code === "ECONNREFUSED") return found("connection_refused", `nothing listens at ${where}`, subject);
  if (code === "timeout" || code === "ETIMEDOUT") {
    return found("egress_blocked", `no response from ${where}: egress may be blocked`, subject);
  }
  if (UNREACHABLE.has(code)) return found("egress_blocked", `${where} cannot be reached from here (${code})`, subject);
  return found("connection_lost", `no connection to ${where}: ${message}`, subject);
}

const UNTRUSTED = new Set([
  "DEPTH_ZERO_SELF_SIGNED_CERT",
  "SELF_SIGNED_CERT_IN_CHAIN",
  "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
  "UNABLE_TO_GET_ISSUER_CERT",
  "UNABLE_TO_GET_ISSUER_CERT_LOCALLY",
  "CERT_UNTRUSTED",
]);
const CLIENT_CERTIFICATE = /CERTIFICATE_REQUIRED|ALERT_BAD_CERTIFICATE|UNKNOWN_CA|certificate required/i;
/** OpenSSL errors for responses that are not TLS. */
const NOT_TLS = /WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG|RECORD_LAYER|UNEXPECTED_MESSAGE|wrong version number/i;
const NO_APPLICATION_PROTOCOL = /NO_APPLICATION_PROTOCOL/;
const UNRECOGNIZED_NAME = /UNRECOGNIZED_NAME/;

/** @param portProtocol the protocol that the port uses without TLS; probed after a failed handshake */
export function diagnoseTls(observation: TlsObservation, subject: Subject, portProtocol?: PortProtocol): Verdict {
  const where = `${subject.host}:${subject.port}`;
  if (observation.kind === "established") {
    const { problem, certificate, version } = observation;
    return problem === undefined
      ? ok(`${version}, certificate of ${certificate.subject} valid until ${day(certificate.validTo)}`)
      : diagnoseCertificate(problem, certificate, subject);
  }
  const { code, message } = observation;
  if (NOT_TLS.test(code) || portProtocol?.kind === "http1" || portProtocol?.kind === "http2") {
    return found("tls_to_plaintext_port", `${where} answers in plain text, not in TLS`, subject);
  }
  if (CLIENT_CERTIFICATE.test(code)) {
    return found("client_certificate_required", `${where} requires another client certificate (${code})`, subject);
  }
  if (NO_APPLICATION_PROTOCOL.test(code)) {
    return subject.protocol === "grpc"
      ? found("grpc_to_http_gateway", `${where} does not speak HTTP/2, which gRPC needs`, subject)
      : found("http_to_grpc_port", `${where} speaks HTTP/2 only, as gRPC does`, subject);
  }
  if (code === "timeout") return found("no_answer", `${where} accepts connections but does not start TLS`, subject);
  if (code === "ECONNRESET" || code === "EPIPE") {
    return found("connection_lost", `${where} closes the connection when TLS starts`, subject);
  }
  if (UNRECOGNIZED_NAME.test(code)) {
    const name = isIP(subject.host) === 0 ? `the name ${subject.host}` : "an address for a name";
    return found("server_name_unknown", `${where} does not know ${name}`, subject);
  }
  const why = code.startsWith("ERR_SSL_") ? code : message;
  return found("tls_failed", `the TLS handshake with ${where} failed: ${why}`, subject);
}

function diagnoseCertificate(problem: string, certificate: CertificateObservation, subject: Subject): Verdict {
  const { subject: owner, issuer, names, validFrom, validTo } = certificate;
  const where = `${subject.host}:${subject.port}`;
  if (problem === "CERT_HAS_EXPIRED") {
    return found("certificate_expired", `the certificate of ${where} expired on ${day(validTo)}`, subject);
  }
  if (problem === "CERT_NOT_YET_VALID") {
    return found(
      "certificate_not_yet_valid",
      `the certificate of ${where} is valid from ${day(validFrom)} on`,
      subject,
    );
  }
  if (problem === "ERR_TLS_CERT_ALTNAME_INVALID") {
    return found(
      "certificate_name_mismatch",
      `the certificate is for ${names || owner}, not for ${subject.host}`,
      subject,
      names || owner,
    );
  }
  if (UNTRUSTED.has(problem)) {
    const signer =
      problem === "DEPTH_ZERO_SELF_SIGNED_CERT" || owner === issuer ? "itself" : issuer || "an unknown authority";
    return found(
      "certificate_untrusted",
      `the certificate of ${where} is signed by ${signer}, which this node does not trust`,
      subject,
    );
  }
  return found("tls_failed", `the certificate of ${where} is not accepted (${problem})`, subject);
}

/** Converts OpenSSL's `Jan 31 12:00:00 2027 GMT` to `2027-01-31`. */
function day(date: string): string {
  const timeMs = Date.parse(date);
  return Number.isNaN(timeMs) ? date : new Date(timeMs).toISOString().slice(0, 10);
}
