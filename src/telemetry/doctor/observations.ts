/** Results of the probes, as values. Diagnoses use nothing else. */
import type { SendOutcome } from "../otlp/send-outcome.ts";

/** Code `timeout`: there was no response in time. */
export interface ProbeFailure {
  readonly kind: "failed";
  /** Error code of the system or OpenSSL, or `timeout`. */
  readonly code: string;
  readonly message: string;
}

export type ResolveObservation = { readonly kind: "resolved"; readonly addresses: readonly string[] } | ProbeFailure;

export type ConnectObservation = { readonly kind: "connected" } | ProbeFailure;

export type TlsObservation =
  | {
      readonly kind: "established";
      /** `TLSv1.3` */
      readonly version: string;
      /** Negotiated protocol (ALPN). Absent if the server did not choose one. */
      readonly application: string | undefined;
      /** Node.js's error code for the certificate. Absent if it is valid. */
      readonly problem: string | undefined;
      readonly certificate: CertificateObservation;
    }
  | ProbeFailure;

export interface CertificateObservation {
  readonly subject: string;
  readonly issuer: string;
  /** `DNS:collector.example, IP Address:192.0.2.1` */
  readonly names: string;
  readonly validFrom: string;
  readonly validTo: string;
}

/** Protocol that a port uses. */
export type PortProtocol =
  | { readonly kind: "http1"; readonly statusCode: number; readonly contentType: string }
  | { readonly kind: "http2" }
  | { readonly kind: "tls" }
  /** With TLS 1.3, the server reports this only after the handshake. */
  | { readonly kind: "client_certificate_refused" }
  /** The server closed the connection without sending anything. */
  | { readonly kind: "closed" }
  /** The server did not respond. */
  | { readonly kind: "silent" }
  | { readonly kind: "other" };

/** Format of the credentials, without their content. */
export type HeaderShape =
  | "absent"
  | "percent_encoded"
  | "quoted"
  | "basic_not_base64"
  /** `authorization` without `Bearer` or `Basic`. */
  | "scheme_missing"
  | "scheme_twice"
  /** `Bearer` without a token. */
  | "token_missing"
  | "well_formed";

export interface SendObservation {
  readonly outcome: SendOutcome;
  readonly authorization: HeaderShape;
  /** The protocol that was negotiated (ALPN), if the connection uses TLS. */
  readonly application?: string | undefined;
  /** It is probed only if the reason of a failure was unclear. */
  readonly portProtocol?: PortProtocol;
  /** Response of other paths to an empty request. Probed after a 404, or when gRPC reached an HTTP port. */
  readonly paths?: PathObservation;
  /** Metrics only. */
  readonly delta: boolean;
}

/** Records whether a path accepts requests. `silent` means that no response came in time. */
export type PathAnswer = "there" | "missing" | "silent";

/** Contains only the paths that were probed. */
export interface PathObservation {
  /** `/v1/<signal>`, if the exporter uses gRPC. */
  readonly own?: PathAnswer | undefined;
  /** `/otlp/v1/<signal>` */
  readonly belowOtlp?: PathAnswer | undefined;
  /** `/api/v1/otlp/v1/metrics`, Prometheus's path, for any signal. */
  readonly belowPrometheus?: PathAnswer | undefined;
  /** `/v1/<other signal>` at the same base. */
  readonly otherSignals: readonly PathAnswer[];
}

/** Difference between a server's `Date` and our clock. */
export interface ClockObservation {
  /** Our clock minus the server's: positive if this node is ahead. */
  readonly skewMs: number;
  /** Half a second for the header's resolution, plus half of the round trip. */
  readonly uncertaintyMs: number;
}
