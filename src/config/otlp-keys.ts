/**
 * Keys for OTLP destinations, the same for traces, metrics and logs. By default, metrics and logs use the destination
 * and credentials of traces. If they have their own endpoint, they do not use these credentials.
 */
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import { map } from "./collection-kinds.ts";
import {
  following,
  optional,
  section,
  withComputedDefault,
  withDefault,
  type DefaultContext,
  type Key,
} from "./schema-types.ts";
import {
  boolean,
  choice,
  duration,
  endpoint,
  headerText,
  pemFile,
  secretText,
  text,
  type ValueKind,
} from "./value-kinds.ts";

const TRACING = "observability.tracing";

const headers = map(headerText, {
  keyPattern:
    /^(?!(?:content-(?:type|length|encoding)|host|te|connection)$|grpc-|.*-bin$)[a-z0-9!#$%&'*+.^_`|~-]{1,256}$/i,
  keyExpectation: "expected a header name (letters, digits and -) that exports do not set by themselves",
});
const protocol = choice("grpc", "http/protobuf", "http/json");
const compression = choice("gzip", "none");
const timeout = duration({ minimumMs: 100, maximumMs: 600_000 });

/** Other sources of destinations use these kinds too. */
export const otlpKinds = { headers };

const descriptions = {
  otlp_endpoint_exact:
    "Use the endpoint unchanged. Otherwise, HTTP exports append the path of the signal, for example `/v1/traces`.",
  protocol:
    "OTLP protocol (default: HTTP if the endpoint has port 4318 or a path, otherwise gRPC; known vendors have their own default).",
  headers: "Headers to send with every export. Their values are secret and never shown.",
  basic_auth: "Credentials for HTTP basic authentication at the endpoint.",
  username: "User name. For Grafana Cloud, this is the instance ID.",
  password: 'Password or token. Read it from an environment variable: `"${env:NAME}"`.',
  timeout: "Maximum time for one export request.",
  compression: "Compression of exports (default: none for an endpoint on this machine, otherwise gzip).",
  insecure: "Use plain text instead of TLS for a gRPC endpoint without a scheme.",
  ca_file: "PEM file with the certificate authorities to trust (default: those of the system).",
  client_certificate_file: "PEM file with the client certificate, for mutual TLS.",
  client_key_file: "PEM file with the private key of the certificate.",
} as const;

/** Keys of `[observability.tracing]`, which are defaults for the other signals. */
export const tracingOtlpKeys = {
  otlp_endpoint: optional(
    endpoint,
    "Destination of traces, for example `http://localhost:4317`. Metrics and logs use it too, unless they have their own.",
  ),
  otlp_endpoint_exact: withDefault(boolean, false, descriptions.otlp_endpoint_exact),
  protocol: optional(protocol, descriptions.protocol),
  headers: optional(headers, descriptions.headers),
  basic_auth: section(descriptions.basic_auth, {
    username: optional(text({ maximumLength: 512 }), descriptions.username),
    password: optional(secretText, descriptions.password),
  }),
  timeout: withDefault(timeout, telemetryDefaults.requestTimeoutMs, descriptions.timeout),
  compression: optional(compression, descriptions.compression),
  insecure: withDefault(boolean, false, descriptions.insecure),
  ca_file: optional(pemFile, descriptions.ca_file),
  client_certificate_file: optional(pemFile, descriptions.client_certificate_file),
  client_key_file: optional(pemFile, descriptions.client_key_file),
};

/** Keys of another signal, in the section `sectionPath`. */
export function followingOtlpKeys(sectionPath: string, signal: "metrics" | "logs") {
  const goesWhereTracesGo = ({ get }: DefaultContext): boolean =>
    get(`${sectionPath}.otlp_endpoint`) === get(`${TRACING}.otlp_endpoint`) &&
    get(`${sectionPath}.otlp_endpoint_exact`) === get(`${TRACING}.otlp_endpoint_exact`);
  const follow = <T, Unit extends string>(
    kind: ValueKind<T, Unit>,
    key: string,
    description: string,
  ): Key<T | undefined, Unit> =>
    following(kind, { path: `${TRACING}.${key}`, otherwise: undefined, when: goesWhereTracesGo }, description);
  const followOr = <T, Unit extends string>(
    kind: ValueKind<T, Unit>,
    key: string,
    otherwise: T,
    description: string,
  ): Key<T, Unit> => following(kind, { path: `${TRACING}.${key}`, otherwise, when: goesWhereTracesGo }, description);
  return {
    otlp_enabled: withComputedDefault(
      boolean,
      "true if there is an endpoint",
      ({ get }) => get(`${sectionPath}.otlp_endpoint`) !== undefined,
      `Export ${signal} over OTLP.`,
    ),
    otlp_endpoint: following(
      endpoint,
      {
        path: `${TRACING}.otlp_endpoint`,
        otherwise: undefined,
        // An endpoint that contains the path for traces cannot be used for other signals.
        when: ({ get }) => get(`${TRACING}.otlp_endpoint_exact`) !== true,
      },
      `Destination of ${signal}.`,
    ),
    otlp_endpoint_exact: withDefault(boolean, false, descriptions.otlp_endpoint_exact),
    protocol: follow(protocol, "protocol", descriptions.protocol),
    headers: follow(headers, "headers", descriptions.headers),
    basic_auth: section(descriptions.basic_auth, {
      username: follow(text({ maximumLength: 512 }), "basic_auth.username", descriptions.username),
      password: follow(secretText, "basic_auth.password", descriptions.password),
    }),
    timeout: followOr(timeout, "timeout", telemetryDefaults.requestTimeoutMs, descriptions.timeout),
    compression: follow(compression, "compression", descriptions.compression),
    insecure: followOr(boolean, "insecure", false, descriptions.insecure),
    ca_file: follow(pemFile, "ca_file", descriptions.ca_file),
    client_certificate_file: follow(pemFile, "client_certificate_file", descriptions.client_certificate_file),
    client_key_file: follow(pemFile, "client_key_file", descriptions.client_key_file),
  };
}
