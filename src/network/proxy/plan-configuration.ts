/**
 * The text of the proxy's configuration. Pure.
 *
 * No rule has a text of a route. One look-up in a map gives a request the variable `txn.route`: see `route-value.ts`.
 * Each further rule on the path of an ordinary request costs about 1 % of HAProxy's processor time, so those for trusted
 * load balancers and sticky sessions are left out until a route needs them.
 *
 * Each VM is two servers in HAProxy's configuration. The first is skipped after one failed connection. The second has
 * no check, and is used when all first ones are skipped. Without it, one slow moment of a service's only VM would
 * refuse all clients for a second. Regular checks from every node would grow with nodes times VMs.
 *
 * A service whose VMs all move has a second backend. HAProxy has one timeout for the connections of a backend. A long
 * one would delay the step to the next VM when a node dies, and more attempts would delay the 503 of an application
 * that does not listen. The price is 28 KiB for each backend.
 */
import { hash } from "node:crypto";
import type { JailUser } from "#process/jail/user-ids.ts";
import { RUNTIME_SOCKET_LINE } from "../haproxy/haproxy-program.ts";
import { HEADER_LIMIT_LINES, MAXIMUM_HEADER_BYTES, MAXIMUM_HEADER_LINES } from "../haproxy/header-limits.ts";
import { quote, section } from "../haproxy/quote.ts";
import {
  planBodyFilter,
  BODY_FILTER_LOADING,
  planBodyFilterScript,
  planGrpcStatus,
  planListening,
  planUploadTimeout,
} from "./body-filter.ts";
import { planForwarding, planForwardingWithTrust } from "./plan-forwarding.ts";
import { HOLD_SCRIPT, planHold } from "./plan-hold.ts";
import { planRepeats } from "./plan-repeats.ts";
import { planRecording, planTracing, SAMPLE_RATE } from "./plan-telemetry.ts";
import type { ProxyService } from "./proxy-goal.ts";
import {
  type BackendName,
  backendNameOf,
  CERTIFICATE_LIST,
  formatListener,
  type Listener,
  OWNERS_MAP,
  ROUTES_MAP,
  SUCCESSOR_BACKEND,
} from "./proxy-names.ts";
import { routeField, toOwnAnswer } from "./route-value.ts";

export interface ProxySettings {
  readonly http: Listener;
  readonly https: Listener;
  /** Of all clients together. */
  readonly maxConnections: number;
  /** For each port of a service, per second. */
  readonly maxRequestRate: number;
  /** Tests set this. By default, it depends on the number of cores. */
  readonly threadCount?: number;
  /** Tests set this. It is how long a client may send or read nothing in a request. */
  readonly clientTimeoutMs?: number;
}

export interface ProcessSettings extends ProxySettings {
  readonly user: JailUser;
  readonly threadCount: number;
  readonly clientTimeoutMs: number;
}

export interface BackendOptions {
  readonly hasStickyRoute: boolean;
  readonly uncountedRequests: number;
}

/** The descriptors that a process gets, after that of its runtime socket. */
export const DESCRIPTORS = { statusSocket: 4, hostNetwork: 5, records: 6 };
export const CLIENT_TIMEOUT_MS = 600_000;
export const CHALLENGE_PATH = "/.well-known/acme-challenge/";
/** They also decide which certificates HAProxy refuses. */
export const TLS_LINES = [
  "ssl-default-bind-options ssl-min-ver TLSv1.2",
  "ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20",
  "ssl-load-extra-files none",
];

/** In the edge namespace. */
export const SUCCESSOR_PORT = 10_080;
const SUCCESSOR_ADDRESS = `127.0.0.1:${SUCCESSOR_PORT}`;
const HOST = "req.fhdr(host),field(1,:/),lower,rtrim(.)";
const AS_WILDCARD = "regsub('^[a-z0-9_-]+','*')";
const IS_GRPC = "{ req.fhdr(content-type),field(1,+;) -m str application/grpc }";
const STRIPS_PREFIX = `{ ${routeField("strippedPrefix")} -m beg / }`;
/** No converter cuts off a variable length. So `PREFIX|PATH` is put together, and this matches all but the rest of the path. */
const PREFIX_TWICE = String.raw`^(.*?)\|\1`;
const USE_ROUTE = [
  `use_backend %[${routeField("grpcBackend")}] if METH_POST ${IS_GRPC}`,
  `use_backend %[${routeField("backend")}]`,
];
/** On the way to HTTP/2, HAProxy takes `Connection: upgrade` alone for a tunnel, and the request fails. */
const NO_LONE_UPGRADE = "http-request del-header connection unless { req.fhdr(upgrade) -m found }";
const POOL_OPTIONS = [
  // This is the default. But HAProxy 2.6 gives 0 to a server that is added while it runs, and connects for each request.
  "pool-max-conn -1",
  // Half of the idle connections end at this interval. So even thousands end before the VM closes them, which could cross
  // a request. Gunicorn does that after 2 s.
  "pool-purge-delay 100ms",
];
/** Without KVM, a guest can be halted for its whole move. An attempt goes on when the move ends and its server is disabled. */
const PATIENCE = ["timeout connect 30s", "retries 1"];
const BY_PROJECT = "stick-table type string len 101 size 100k expire 1m store conn_cur";
/** A browser opens six. */
const FEW_CONNECTIONS = 8;
const MINIMUM_UNCOUNTED_PARTS = 16;
const TOO_LARGE = `has more than ${MAXIMUM_HEADER_BYTES / 1024} KiB or ${MAXIMUM_HEADER_LINES} lines of headers`;
const TEXTS = {
  408: "The request did not arrive in time.",
  502: `The application closed the connection, or its answer is not valid HTTP, or ${TOO_LARGE}.`,
  504: "The application did not answer within the route's timeout.",
};

/** What one project, and one client's address, may have open. */
export const shareOf = ({ maxConnections }: Pick<ProxySettings, "maxConnections">): number =>
  Math.floor(maxConnections / 4);

function answer(status: number, text: string): string {
  return `status ${status} content-type text/plain string ${quote(text)}\\n hdr cache-control no-store`;
}

export function planScript({ clientTimeoutMs }: ProcessSettings): string {
  return planBodyFilterScript({ clientTimeoutMs, texts: TEXTS }) + HOLD_SCRIPT;
}

/** Returns the sections that do not depend on the cluster's objects. */
export function planHead(settings: ProcessSettings): string {
  const { user, threadCount, maxConnections, clientTimeoutMs } = settings;
  return [
    section("global", [
      RUNTIME_SOCKET_LINE,
      `stats socket fd@${DESCRIPTORS.statusSocket} level user`,
      "stats maxconn 64",
      `uid ${user.uid}`,
      `gid ${user.gid}`,
      `nbthread ${threadCount}`,
      `maxconn ${maxConnections}`,
      // HAProxy wants a descriptor for the check of each server, but few checks run at the same time.
      "no strict-limits",
      ...TLS_LINES,
      ...HEADER_LIMIT_LINES,
      // Another script needs a new process, so the section must differ.
      `# ${hash("sha256", planScript(settings))}`,
      BODY_FILTER_LOADING,
      // With it, HAProxy 3.0 does not notice that a slow client has left, and keeps its request for ten minutes.
      ".if version_atleast(2.9)",
      "tune.h2.zero-copy-fwd-send off",
      ".endif",
      // Clients resume with tickets. The default cache takes 4 MiB from the start.
      "tune.ssl.cachesize 500",
      // The maps are trees. To cache their results costs more than to search them.
      "tune.pattern.cache-size 0",
    ]),
    section("defaults tcp", [
      "mode tcp",
      "balance roundrobin",
      "option allbackups",
      "timeout connect 1s",
      "timeout check 1s",
      "retries 4",
      "option redispatch 1",
      // As long as the routers remember a silent connection. Keep-alive packets find those whose other end has vanished.
      ...["client", "server", "tunnel"].map((side) => `timeout ${side} 5d`),
      // Otherwise, the bytes of a connection are counted only at its end.
      "option contstats",
      "option tcpka",
      ...["clitcpka", "srvtcpka"].flatMap((side) => [`${side}-idle 30s`, `${side}-intvl 10s`]),
    ]),
    section("defaults http from tcp", [
      "mode http",
      "timeout http-request 10s",
      "timeout http-keep-alive 65s",
      `timeout client ${clientTimeoutMs}`,
      // A replaced process answers one more request on an idle connection. Closing it could cross that request.
      "option idle-close-on-response",
      "option abortonclose",
      `http-error ${answer(502, TEXTS[502])}`,
      `http-error ${answer(503, "No VM of this service is ready and accepts connections.")}`,
      `http-error ${answer(504, TEXTS[504])}`,
      `http-error ${answer(429, "This project has too many requests. Try again later.")} hdr retry-after 1 hdr connection close`,
    ]),
    section("backend projects from tcp", [`${BY_PROJECT},${SAMPLE_RATE}`]),
    section("backend tls_projects from tcp", [BY_PROJECT]),
    section("backend clients from tcp", ["stick-table type ip size 100k expire 10s store conn_cur"]),
    ...planOwnAnswers(settings),
    // A replaced process lacks the backends that are newer. It passes their requests to the process that serves.
    section(`backend ${SUCCESSOR_BACKEND} from http`, [
      "http-request set-header blixard-route %[var(txn.route)]",
      NO_LONE_UPGRADE,
      "http-reuse never",
      `server serving ${SUCCESSOR_ADDRESS} proto h2 ws h1 send-proxy-v2`,
    ]),
    section("frontend predecessors from http", [
      ...planListening(`bind ${SUCCESSOR_ADDRESS} accept-proxy`, clientTimeoutMs),
      "http-request set-var(txn.route) req.fhdr(blixard-route)",
      "http-request del-header blixard-route",
      "http-request set-var(txn.scheme) req.fhdr(x-forwarded-proto)",
      `http-request set-var(txn.host) ${HOST}`,
      "http-request set-var(txn.path) path",
      `http-request set-var(txn.path) ${routeField("strippedPrefix")},concat(,txn.path) if ${STRIPS_PREFIX}`,
      ...planRecording(DESCRIPTORS.records, "%[var(txn.scheme,http)]", routeField("name")),
      ...planBodyFilter(),
      ...USE_ROUTE,
    ]),
  ].join("");
}

function planOwnAnswers({ https }: ProxySettings): readonly string[] {
  const port = https.hostPort === 443 ? "" : `:${https.hostPort}`;
  const isToken = `{ path -m reg ${quote(`^${CHALLENGE_PATH}[A-Za-z0-9_-]+$`)} }`;
  const answers = {
    no_route: [
      // A browser uses one connection for all names of a certificate. After this answer, it opens another.
      `return ${answer(421, "This connection was opened for another host name.")} if { ssl_fc } !{ ssl_fc_sni,lower,strcmp(txn.host) eq 0 }`,
      `return ${answer(404, "No route has this host name and path.")}`,
    ],
    no_certificate: [`return ${answer(503, "This route needs HTTPS, but its certificate is not ready.")}`],
    redirect: [
      `redirect code 308 location https://%[var(txn.host)]${port}%[pathq] unless { ${routeField("replacedPrefix")} -m beg / }`,
      // The record has `txn.path`, and must not get the query.
      "set-var(txn.target) pathq",
      `redirect code 308 location ${quote(`%[${routeField("url")}]%[${routeField("replacedPrefix")},concat(|,txn.target),regsub('${PREFIX_TWICE}','')]`)}`,
    ],
    challenge: [
      `return status 200 content-type text/plain lf-string %[path,field(4,/)].%[${routeField("name")}] if ${isToken}`,
      `return ${answer(404, "This is not the token of a challenge.")}`,
    ],
  };
  return Object.entries(answers).map(([name, rules]) =>
    section(
      `backend ${name} from http`,
      rules.map((rule) => `http-request ${rule}`),
    ),
  );
}

/** With `transparent`, HAProxy can bind a floating address that another node has. */
function bind(listener: Listener): string {
  return `bind ${formatListener(listener)} namespace host transparent`;
}

export function planHttpFrontend(
  name: string,
  scheme: "http" | "https",
  listener: Listener,
  settings: ProcessSettings,
  trustsBalancers: boolean,
): string {
  const share = shareOf(settings);
  const owner = scheme === "https" ? "concat(:,sess.project)," : "";
  const key = `${owner}concat(,txn.path,/)`;
  const tls = [
    ...planListening(
      `${bind(listener)} ssl crt-list ${CERTIFICATE_LIST} strict-sni alpn h2,http/1.1`,
      settings.clientTimeoutMs,
    ),
    `tcp-request session set-var(sess.project) "ssl_fc_sni,lower,${AS_WILDCARD},map(${OWNERS_MAP})"`,
    `tcp-request session set-var(sess.project) ssl_fc_sni,lower,map(${OWNERS_MAP})`,
    "tcp-request session track-sc2 var(sess.project) table tls_projects",
    `tcp-request session reject if { sc_conn_cur(2) gt ${2 * share} }`,
  ];
  const plain = [
    ...planListening(bind(listener), settings.clientTimeoutMs),
    // Without TLS, an idle connection belongs to no project, so all of them together get one share.
    `http-after-response set-header connection close if { fe_conn gt ${share} } { status ge 200 }`,
  ];
  return section(`frontend ${name} from http`, [
    // A connection without a request belongs to no project, so its address has a share. Counting begins when it matters.
    `tcp-request connection track-sc1 src table clients if { fe_conn gt ${share >> 1} }`,
    `tcp-request connection reject if { sc_conn_cur(1) gt ${share} }`,
    `tcp-request connection reject if { sc_conn_cur(1) gt ${FEW_CONNECTIONS} } { fe_conn gt ${3 * share} }`,
    ...(scheme === "https" ? tls : plain),
    // To turn an address into text is slow, so it is done once for each connection.
    "tcp-request session set-var-fmt(sess.client) %[src]",
    ...planRecording(DESCRIPTORS.records, scheme, routeField("name")),
    `http-request set-var(txn.host) ${HOST}`,
    "http-request set-var(txn.path) path",
    `http-request set-var(txn.route) var(txn.host),${key},map_beg(${ROUTES_MAP})`,
    `http-request set-var(txn.route) "var(txn.host),${AS_WILDCARD},${key},map_beg(${ROUTES_MAP},${toOwnAnswer("no_route", "-")})" unless { var(txn.route) -m found }`,
    ...(trustsBalancers ? planForwardingWithTrust : planForwarding)(scheme),
    `http-request set-header x-forwarded-prefix %[${routeField("strippedPrefix")}] if ${STRIPS_PREFIX}`,
    `http-request set-path ${quote(`%[${routeField("strippedPrefix")},concat(|,txn.path),regsub('${PREFIX_TWICE}/?',/)]`)} if ${STRIPS_PREFIX}`,
    // After this upgrade, the proxy would not see the connection's further requests.
    "http-request del-header upgrade if { req.hdr(upgrade) -i -m sub h2 }",
    ...planBodyFilter(),
    ...USE_ROUTE,
    `default_backend ${SUCCESSOR_BACKEND}`,
  ]);
}

export function planTcpFrontend(
  name: string,
  listener: Listener,
  backend: BackendName,
  settings: ProxySettings,
): string {
  const patient = backendNameOf({ ...backend, isPatient: true });
  return section(`frontend ${name} from tcp`, [
    // Otherwise, one address could fill the whole proxy through the ports of four projects.
    "tcp-request connection track-sc1 src table clients",
    `tcp-request connection reject if { sc_conn_cur(1) gt ${shareOf(settings)} }`,
    bind(listener),
    `use_backend ${patient} if { nbsrv(${patient}) gt 0 }`,
    `default_backend ${backendNameOf(backend)}`,
  ]);
}

/**
 * Counting a request for its project costs a tenth of it, so the first few of each backend are left out. That also keeps a
 * project's quiet services working. Together, they are at most half of its share.
 */
export function planUncountedRequests(backendCount: number, settings: ProxySettings): number {
  // Another number needs a new process, so it changes only at each power of two.
  const parts = Math.max(MINIMUM_UNCOUNTED_PARTS, 2 ** Math.ceil(Math.log2(backendCount)));
  return Math.floor(shareOf(settings) / 2 / parts);
}

/** Its servers follow it. */
export function planBackend(
  backend: BackendName,
  { id, project }: ProxyService,
  settings: ProcessSettings,
  { hasStickyRoute, uncountedRequests }: BackendOptions,
): string {
  const share = shareOf(settings);
  const [name, { protocol, isPatient }] = [backendNameOf(backend), backend];
  const patience = isPatient ? PATIENCE : [];
  const count = `track-sc0 str(${project}) table projects`;
  const isOverLimit = `{ sc_conn_cur(0) gt ${share} } || { be_sess_rate gt ${settings.maxRequestRate} }`;
  if (protocol === "tcp") {
    return section(`backend ${name} from tcp`, [
      ...patience,
      `tcp-request content ${count}`,
      `tcp-request content reject if ${isOverLimit}`,
      ...planHold(backend),
    ]);
  }
  return section(`backend ${name} from http`, [
    ...patience,
    `http-request ${count}${isPatient ? "" : ` if { be_conn gt ${uncountedRequests} }`}`,
    `http-request deny deny_status 429 if ${isOverLimit}`,
    ...planHold(backend),
    // A stream of gRPC may be silent for long, and its client has a deadline.
    `http-request set-timeout server ${routeField("timeout")}${protocol === "http2" ? ` unless ${IS_GRPC}` : ""}`,
    ...planUploadTimeout(IS_GRPC, settings.clientTimeoutMs),
    ...(protocol === "http2" ? [NO_LONE_UPGRADE] : []),
    ...(hasStickyRoute ? planStickiness(id) : []),
    ...planRepeats(),
    ...planTracing(project, routeField("sampling")),
    ...(protocol === "http2" ? planGrpcStatus() : []),
  ]);
}

/** The cookie names a VM, so it works on every node. HAProxy 2.6 cannot give its own cookies to servers that are added later. */
function planStickiness(serviceId: string): readonly string[] {
  const cookie = `blixard-${hash("sha256", serviceId).slice(0, 8)}`;
  const isSticky = `{ ${routeField("sticky")} -m str 1 }`;
  const vmId = "srv_name,field(1,:)";
  return [
    `http-request set-var(txn.vm) req.cook(${cookie}),field(1,:) if ${isSticky}`,
    "use-server %[var(txn.vm)] if { var(txn.vm) -m found }",
    `http-response add-header set-cookie ${quote(`${cookie}=%[${vmId}]; Path=/; HttpOnly`)} if ${isSticky} !{ ${vmId},strcmp(txn.vm) eq 0 }`,
  ];
}

/**
 * A VM that fails one connection is skipped until a check reaches it again. Otherwise, checks are rare, because every node
 * runs them. Only the holder of a floating address needs fresh results.
 */
export function planServerOptions({ protocol, targetPort }: BackendName, service: ProxyService, source: string) {
  const common = [
    `source ${source}`,
    ...(service.sendsProxyHeader ? ["send-proxy-v2"] : []),
    ...(protocol === "http2" ? ["proto h2 ws h1"] : []),
    ...(protocol === "tcp" ? [] : POOL_OPTIONS),
  ].join(" ");
  // With its own `port`, a check sends no PROXY header, so the application does not notice it.
  const check = `check port ${targetPort} inter ${service.isFloating ? "2s" : "1h"} fastinter 1s downinter 1s rise 1 fall 1`;
  return {
    checked: `${common} ${check} observe layer4 error-limit 1 on-error mark-down`,
    lastResort: `${common} backup`,
    patient: common,
  };
}
