import type { Secret } from "./secret.ts";

/** Holds the TLS settings of a client, such as that of etcd or of an OTLP receiver, as PEM texts. */
export interface ClientTls {
  /** Trusted certificate authorities. Default: those of the system. */
  readonly certificateAuthorities?: string | undefined;
  readonly clientCertificate?: string | undefined;
  readonly clientKey?: Secret | undefined;
}
