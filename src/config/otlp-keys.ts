/**
 * Keys for OTLP destinations, the same for traces, metrics and logs. By default, metrics and logs use the destination
 * and credentials of traces. If they have their own endpoint, they do not use these credentials.
 */
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import { map } from "./collection-kinds.ts";
import {
  type DefaultContext,
  isSection,
  type Key,
  optional,
  section,
  type SectionKeys,
  withComputedDefault,
  withDefault,
} from "./schema-types.ts";
import { boolean, choice, duration, endpoint, headerText, pemFile, secretText, text } from "./value-kinds.ts";

const TRACING = "observability.tracing";

export const otlpHeaders = map(headerText, {
  keyPattern:
    /^(?!(?:content-(?:type|length|encoding)|host|te|connection)$|grpc-|.*-bin$)[a-z0-9!#$%&'*+.^_`|~-]{1,256}$/i,
  keyExpectation: "expected a header name (letters, digits and -) that exports do not set by themselves",
});
const protocol = choice("grpc", "http/protobuf", "http/json");
const compression = choice("gzip", "none");
const timeout = duration({ minimumMs: 100, maximumMs: 600_000 });

const connectionKeys = {
  protocol: optional(
    protocol,
    "OTLP protocol (default: HTTP if the endpoint has port 4318 or a path, otherwise gRPC; known vendors have their own default).",
  ),
  headers: optional(otlpHeaders, "Headers to send with every export. Their values are secret and never shown."),
  basic_auth: section("Credentials for HTTP basic authentication at the endpoint.", {
    username: optional(text({ maximumLength: 512 }), "User name. For Grafana Cloud, this is the instance ID."),
    password: optional(secretText, 'Password or token. Read it from an environment variable: `"${env:NAME}"`.'),
  }),
  timeout: withDefault(timeout, telemetryDefaults.requestTimeoutMs, "Maximum time for one export request."),
  compression: optional(
    compression,
    "Compression of exports (default: none for an endpoint on this machine, otherwise gzip).",
  ),
  insecure: withDefault(boolean, false, "Use plain text instead of TLS for a gRPC endpoint without a scheme."),
  ca_file: optional(pemFile, "PEM file with the certificate authorities to trust (default: those of the system)."),
  client_certificate_file: optional(pemFile, "PEM file with the client certificate, for mutual TLS."),
  client_key_file: optional(pemFile, "PEM file with the private key of the certificate."),
};

/** Keys of `[observability.tracing]`, which are defaults for the other signals. */
export const tracingOtlpKeys = {
  otlp_endpoint: optional(
    endpoint,
    "Destination of traces, for example `http://localhost:4317`. Metrics and logs use it too, unless they have their own.",
  ),
  otlp_endpoint_exact: withDefault(
    boolean,
    false,
    "Use the endpoint unchanged. Otherwise, HTTP exports append the path of the signal, for example `/v1/traces`.",
  ),
  ...connectionKeys,
};

/** Keys of another signal, in the section `sectionPath`. */
export function followingOtlpKeys(sectionPath: string, signal: "metrics" | "logs") {
  const goesWhereTracesGo = ({ get }: DefaultContext): boolean =>
    get(`${sectionPath}.otlp_endpoint`) === get(`${TRACING}.otlp_endpoint`) &&
    get(`${sectionPath}.otlp_endpoint_exact`) === get(`${TRACING}.otlp_endpoint_exact`);
  return {
    otlp_enabled: withComputedDefault(
      boolean,
      "true if there is an endpoint",
      ({ get }) => get(`${sectionPath}.otlp_endpoint`) !== undefined,
      `Export ${signal} over OTLP.`,
    ),
    otlp_endpoint: following(optional(endpoint, `Destination of ${signal}.`), `${TRACING}.otlp_endpoint`, isShared),
    otlp_endpoint_exact: tracingOtlpKeys.otlp_endpoint_exact,
    ...allFollowing(connectionKeys, TRACING, goesWhereTracesGo),
  };
}

type Condition = (context: DefaultContext) => boolean;

/** An endpoint that contains the path for traces cannot be used for other signals. */
const isShared: Condition = ({ get }) => get(`${TRACING}.otlp_endpoint_exact`) !== true;

/** While `when` is true, the key's default is the value of the key at `path`. */
function following<K extends Key<unknown>>(key: K, path: string, when: Condition): K {
  const otherwise = key.default.kind === "value" ? key.default.value : undefined;
  return { ...key, default: { kind: "follows", path, otherwise, when } };
}

function allFollowing<Keys extends SectionKeys>(keys: Keys, sectionPath: string, when: Condition): Keys {
  const entries = Object.entries(keys).map(([name, item]) => {
    const path = `${sectionPath}.${name}`;
    return [
      name,
      isSection(item) ? { ...item, keys: allFollowing(item.keys, path, when) } : following(item, path, when),
    ];
  });
  return Object.fromEntries(entries) as Keys;
}
