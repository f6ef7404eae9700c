/**
 * All findings of the doctor: a stable ID, the severity and the fix, in terms of the configuration. The check's message
 * says what was found; the fix says what to do.
 */
import type { OtlpSignal } from "../otlp/destination.ts";

/** `warning`: it works, but something should be improved. `skipped`: nothing to check, or an earlier step failed. */
export type CheckOutcome = "ok" | "warning" | "failed" | "skipped";

/** Result, finding and fix. */
export interface Verdict {
  readonly outcome: CheckOutcome;
  /** Describes the finding for humans. It contains no secrets. */
  readonly message: string;
  /** Absent if there is no problem. */
  readonly finding?: FindingId;
  readonly fix?: string;
}

/** A fix refers to this subject: a destination, or the part of it that the check concerns. */
export interface Subject {
  /** Signals that are sent there. */
  readonly signals: readonly OtlpSignal[];
  /** Signal whose configuration section contains the destination. */
  readonly section: OtlpSignal;
  /** `http://host:4318`, without path and credentials. */
  readonly origin: string;
  readonly host: string;
  readonly port: number;
  readonly secure: boolean;
  readonly protocol: "grpc" | "http";
  /** HTTP only. */
  readonly path: string;
  /** The proxy, with the variable that sets it. Absent if there is none. */
  readonly proxy?: string;
}

/** Returns an imperative sentence. `detail` is additional information from the check. */
type Fix = (subject: Subject, detail: string) => string;

const sections: Readonly<Record<OtlpSignal, string>> = {
  traces: "[observability.tracing]",
  metrics: "[observability.metrics]",
  logs: "[observability.logging]",
};

const set = (subject: Subject, setting: string): string => `Set ${setting} in ${sections[subject.section]}.`;
const swapScheme = (subject: Subject): string =>
  subject.secure ? `http://${subject.host}:${subject.port}` : `https://${subject.host}:${subject.port}`;
const otherPort = (subject: Subject, from: number, to: number): string =>
  subject.port === from ? ` (usually port ${to})` : "";
const usualPorts = "Most backends have separate ports for OTLP, usually 4317 (gRPC) and 4318 (HTTP).";

const failures = {
  // Connection
  name_unknown: (subject) =>
    `Correct the host name ${subject.host} in otlp_endpoint, or fix the DNS configuration of this node.`,
  connection_refused: (subject) =>
    `Start the collector at ${subject.host}:${subject.port}, or correct otlp_endpoint (4317 is gRPC's usual port, 4318 that of HTTP). If the receiver listens on localhost only, other machines cannot reach it.`,
  proxy_unreachable: (subject) =>
    `Correct the proxy ${subject.proxy ?? ""}, or add ${subject.host} to NO_PROXY if this node reaches it directly. The node reads these variables from its own environment.`,
  proxy_refuses: (subject) =>
    `Allow connections to ${subject.host}:${subject.port} in the proxy, add its credentials to the variable (http://user:password@…), or add ${subject.host} to NO_PROXY if this node reaches it directly.`,
  egress_blocked: (subject) =>
    `Allow connections from this node to ${subject.host} port ${subject.port}/tcp. A firewall, a security group or a network policy drops the packets, or there is no route.`,
  no_answer: (subject) =>
    `Check the server at ${subject.host}:${subject.port}: it accepts connections but does not respond. A proxy in between may be the cause, or the receiver hangs.`,
  connection_lost: (subject) =>
    `Check the server at ${subject.host}:${subject.port}: it closes connections without a response.${subject.secure ? " Some servers do this if the client certificate is missing or wrong (client_certificate_file)." : ""}`,

  // TLS
  tls_to_plaintext_port: (subject) =>
    `${set(subject, `otlp_endpoint = "${swapScheme(subject)}"`)} http:// means plain text, also for gRPC.`,
  plaintext_to_tls_port: (subject) => set(subject, `otlp_endpoint = "${swapScheme(subject)}"`),
  certificate_untrusted: (subject) =>
    set(subject, `ca_file = "…" with the certificate authority that signed the collector's certificate`),
  certificate_expired: (subject) => `Renew the certificate of ${subject.host}:${subject.port}.`,
  certificate_not_yet_valid: () => "Set the clock of this node, or wait until the certificate is valid.",
  certificate_name_mismatch: (_subject, names) =>
    `Use a name from the certificate in otlp_endpoint (${names}), or issue a certificate for this name.`,
  client_certificate_required: (subject) => set(subject, "client_certificate_file and client_key_file"),
  server_name_unknown: (subject) =>
    `In otlp_endpoint, use a host name that the server at ${subject.host}:${subject.port} is configured for.`,
  tls_failed: (subject) => `Allow a TLS version and cipher that Node.js supports at ${subject.host}:${subject.port}.`,

  // The protocol
  grpc_to_http_gateway: (subject, base) =>
    base === ""
      ? `${set(subject, 'protocol = "http/protobuf"')} This endpoint speaks OTLP over HTTP${otherPort(subject, 4317, 4318)}.`
      : set(subject, `protocol = "http/protobuf" and otlp_endpoint = "${subject.origin}${base}"`),
  http_to_grpc_port: (subject) =>
    `${set(subject, 'protocol = "grpc"')} Or use the port of OTLP over HTTP${otherPort(subject, 4317, 4318)}.`,
  otlp_path_missing: (subject, base) => set(subject, `otlp_endpoint = "${subject.origin}${base}"`),
  receiver_switched_off: (subject, flag) =>
    `Start the server at ${subject.host}:${subject.port} with ${flag}: its OTLP receiver is off.`,
  signal_path_missing: (subject) =>
    `Append the signal's path: ${subject.origin}/v1/${subject.signals[0] ?? "traces"}. The node does not change endpoints of a single signal.`,
  signal_path_twice: (subject) => {
    const base = subject.path.replace(/(?:\/v1\/[a-z]+){2}$/, "");
    return `${set(subject, `otlp_endpoint = "${subject.origin}${base}"`)} The node appends the path of the signal.`;
  },
  path_not_found: (subject) =>
    `Correct the path in otlp_endpoint, or its port: ${subject.origin} has no path ${subject.path}. ${usualPorts}`,
  not_otlp: (subject) =>
    `Set otlp_endpoint to an OTLP receiver. ${subject.host}:${subject.port} is something else, such as a proxy, a login page or a backend's port for queries. ${usualPorts}`,
  redirected: (_subject, location) =>
    `Set otlp_endpoint to the new address (${location}). The node does not follow redirects.`,

  // Credentials
  proxy_in_between: (subject) =>
    `Let this node reach ${subject.host}:${subject.port} without the proxy, or send the proxy's credentials: headers = { proxy-authorization = … } in ${sections[subject.section]}. basic_auth is for the destination.`,
  credentials_missing: (subject) => set(subject, "basic_auth, or headers = { authorization = … },"),
  credentials_refused: (subject) =>
    `Set the right token or password in ${sections[subject.section]}. The current one may be expired, belong to another tenant, or not be allowed to write this signal.`,
  tenant_missing: (subject) =>
    `${set(subject, 'headers = { "X-Scope-OrgID" = "…" }')} The backend has several tenants and needs to know which one the data belongs to.`,
  header_malformed: (_subject, what) => what,

  // Response to the test data
  encoding_refused: (subject) =>
    `${set(subject, 'another protocol, "http/protobuf" or "http/json",')} If the server accepts neither, it is not an OTLP receiver.`,
  request_too_large: () =>
    "Raise the maximum request size of the receiver or its proxy: even the test data is too large.",
  delta_refused: () =>
    'Set temporality = "cumulative" in [observability.metrics]: this backend does not accept deltas.',
  canary_rejected: () => "Check the backend's log: it accepts the request but rejects its content.",
  backend_failing: (subject) => `Check the log of the server at ${subject.host}:${subject.port}: the error is there.`,
  export_refused: (subject) => `Check the log of the server at ${subject.host}:${subject.port}: it refuses valid OTLP.`,
  not_read_back: (_subject, backend) =>
    `Check the collector's exporters, pipelines and sampling: it acknowledged the test data, but ${backend} does not have it. Also check that both use the same backend and tenant.`,
  identity_missing: () =>
    "Let the backend scrape this node instead of sending it metrics, and set otlp_enabled = false in [observability.metrics]: dashboards and alerts need these labels to find the node. VictoriaMetrics adds them only when it scrapes.",
  backend_unreachable: (_subject, backend) =>
    `Correct the URL of ${backend} in [observability.doctor], or let this node reach it.`,

  // Scraping
  page_unreachable: (_subject, url) => `Check this node's log: its own metrics page ${url} does not respond.`,
  page_invalid: () => "This is a bug in Blixard. Please report it with the page attached.",
  scrape_and_push: () =>
    "Use one method only: remove this node from the scrape configuration (or the prometheus receiver from the collector's pipeline), or set otlp_enabled = false in [observability.metrics].",
  scraped_twice: () => "Remove one of the two targets: sums over all nodes count this node twice.",

  // The node
  clock_skew: () => "Synchronize the clocks of this node and the backend with NTP (chrony, systemd-timesyncd).",
  delivery_failing: (subject) =>
    `Fix the error of the last export to ${subject.origin}. Until then, telemetry is buffered and may be lost.`,
  cardinality_exceeded: () =>
    "Run `blixard telemetry cardinality`, then raise cardinality_limit in [observability.metrics] or run fewer VMs on this node.",
  destination_invalid: () => "Correct the destination in the configuration.",
  deadline_exceeded: () => "Give the diagnosis more time (--timeout), or begin with the first finding.",
} satisfies Record<string, Fix>;

const warnings = {
  signal_unsupported: (subject) => {
    const signal = subject.signals[0] ?? "logs";
    return `This backend does not accept ${signal}. Set another otlp_endpoint for them in ${sections[signal]}, or set ${signal === "traces" ? "enabled" : "otlp_enabled"} = false there.`;
  },
  throttled: () => "Raise the quota of this tenant, or send less: a longer export_interval, a smaller sampling_ratio.",
  odd_answer: (subject) =>
    `Make sure that ${subject.origin} is an OTLP receiver: its response is successful but not valid OTLP.`,
  not_scraped: (_subject, discoveryUrl) =>
    `Let Prometheus find this node by http_sd_configs: [{ url: "${discoveryUrl}" }]. If it does already, see Status → Targets in Prometheus for errors. A new node is scraped after one interval.`,
  scrape_labels_differ: (_subject, discoveryUrl) =>
    `Let Prometheus find this node by http_sd_configs: [{ url: "${discoveryUrl}" }], which sets these labels, or set job and instance on its target. Traces and logs need them to link to metrics.`,
  queue_nearly_full: () => "Fix the destination, or send batches sooner. Otherwise, telemetry will be dropped soon.",
  spool_nearly_full: () =>
    "Fix the destination, or raise the limit of the spool. Otherwise, the oldest data will be dropped soon.",
  spool_in_use: () =>
    "If the destination was down, do nothing: the node is sending the buffered data. Otherwise, see the other findings.",
  signals_dropped: () =>
    "Check the metrics otel_sdk_exporter_*_exported_total and otel_sdk_processor_*_processed_total, by error_type, for the time and reason.",
  cardinality_near_limit: () =>
    "Run `blixard telemetry cardinality` to see which metrics have most series, and raise cardinality_limit in [observability.metrics].",
  no_destination: () =>
    "Set otlp_endpoint in [observability.tracing]: the node exports nothing except its metrics page.",
} satisfies Record<string, Fix>;

export const findings = { ...failures, ...warnings };
export type FindingId = keyof typeof findings;

/** The subject for findings that concern no destination. */
export const noSubject: Subject = {
  signals: [],
  section: "traces",
  origin: "",
  host: "",
  port: 0,
  secure: false,
  protocol: "http",
  path: "",
};

/** @param detail additional information for the fix */
export function found(finding: FindingId, message: string, subject: Subject = noSubject, detail = ""): Verdict {
  const fix: Fix = findings[finding];
  const outcome = finding in warnings ? "warning" : "failed";
  // Any response may come from the proxy.
  const { proxy } = subject;
  const namesProxy = finding === "proxy_unreachable" || finding === "proxy_refuses";
  const way = proxy === undefined || namesProxy ? "" : ` (through the proxy ${proxy})`;
  return { outcome, message: `${message}${way}`, finding, fix: fix(subject, detail) };
}
