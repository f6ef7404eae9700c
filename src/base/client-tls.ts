import type { Secret } from "./secret.ts";

/** What a client uses for TLS, such as that of etcd or of an OTLP receiver. PEM texts. */
export interface ClientTls {
  /** Trusted certificate authorities. Default: those of the system. */
  readonly certificateAuthorities?: string | undefined;
  readonly clientCertificate?: string | undefined;
  readonly clientKey?: Secret | undefined;
}
