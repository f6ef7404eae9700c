/**
 * Turns health checks into servers of HAProxy, and its statistics into verdicts. Pure.
 *
 * The configuration never changes, because a reload would cut off the checks in progress: a project that kept changing
 * its services could hide that another's VM hangs. So each check is a server that is added at run time, and the server's
 * name carries what the check sends.
 */
import * as z from "zod/mini";
import {
  CHECK_USER_AGENT,
  type HealthCheck,
  type NetworkMember,
  type NetworkService,
  timeoutOfCheck,
} from "#model/network/network.ts";
import { CONNECTION_REFUSED } from "#model/network/service-members.ts";
import { selects } from "#model/network/plan-connection.ts";
import { RUNTIME_SOCKET_LINE } from "../haproxy/haproxy-program.ts";
import { HEADER_LIMIT_LINES } from "../haproxy/header-limits.ts";
import { quote, section } from "../haproxy/quote.ts";
import type { StatisticsRow } from "../haproxy/runtime-socket.ts";
import { encodeHealthCall, healthAnswerSteps } from "./grpc-health.ts";

const text = z.string();
const checkSchema = z.object({
  networkId: text,
  serviceId: text,
  backend: z.enum(["tcp", "http", "grpc"]),
  /** The last fields of the server's name. */
  request: z.array(text),
  /** The server's address and options. */
  target: text,
  timeoutMs: z.optional(z.number()),
});

/** One check of one guest. */
export const runSchema = z.object({
  /** It is new for each start of the guest and each change of the check, so that older results do not count. */
  id: text,
  check: checkSchema,
  /** It is `steady` from its first success on, and `late` if it had none in its first minute. */
  phase: z.enum(["starting", "late", "steady"]),
  startTimeMs: z.number(),
  /** There is none until it has passed once or failed three times. */
  verdict: z.optional(
    z.object({ isPassing: z.boolean(), message: text, timedOut: z.exactOptional(z.boolean()), timeMs: z.number() }),
  ),
});

type PlannedCheck = z.output<typeof checkSchema>;
export type CheckRun = z.output<typeof runSchema>;

/** Each check in progress needs one. */
export const CHECKER_DESCRIPTORS = 4_096;
const START_PERIOD_MS = 60_000;

/** A new VM joins at once. A single slow answer, or the pause of a migration, does not take it out again. */
const paces: Readonly<Record<CheckRun["phase"], string>> = {
  starting: "fastinter 250ms downinter 250ms fall 3 rise 1",
  late: "fastinter 1s fall 3 rise 1",
  steady: "fastinter 1s fall 3 rise 2",
};

export function planCheckerConfiguration(): string {
  // Without `linger`, each check would end with a reset, which the guest's server may log.
  const connect = "connect default linger";
  return [
    section("global", [
      RUNTIME_SOCKET_LINE,
      "nbthread 1",
      `maxconn ${CHECKER_DESCRIPTORS / 2 - 64}`,
      "max-spread-checks 20ms",
      "tune.ssl.cachesize 0",
      ...HEADER_LIMIT_LINES,
    ]),
    // Without `timeout check`, a server's `inter` limits its whole check. HAProxy only warns if these two are missing.
    section("defaults", ["balance roundrobin", "timeout connect 1h", "timeout server 1h"]),
    section("backend tcp", ["option tcp-check", `tcp-check ${connect}`]),
    section("backend http", [
      "option httpchk",
      `http-check ${connect}`,
      `http-check send meth GET ver HTTP/1.1 uri-lf %[srv_name,field(3,:),ub64dec] hdr host %[srv_name,field(4,:),ub64dec] hdr user-agent ${CHECK_USER_AGENT}`,
      // These words keep the guest's own out of the statistics.
      "http-check expect on-success passed on-error failed status 200-399",
    ]),
    section("backend grpc", [
      "option tcp-check",
      `tcp-check ${connect}`,
      "tcp-check send-binary-lf %[srv_name,field(3,:),ub64dec,hex]",
      ...healthAnswerSteps.map(
        ({ pattern, waits, failure }) =>
          `tcp-check expect min-recv ${waits ? -1 : 1} on-error ${quote(failure)} rbinary ${quote(pattern)}`,
      ),
    ]),
  ].join("");
}

export function planChecks(
  { address, labels }: NetworkMember,
  services: Iterable<NetworkService>,
): readonly PlannedCheck[] {
  return [...services].flatMap(({ id: serviceId, networkId, selector, ports, sendsProxyHeader, check }) => {
    if (check === undefined || !selects(selector, labels)) return [];
    const endpoint = `${address}:${check.port}`;
    // A port that only answers checks gets no clients, so it does not expect their addresses.
    const getsClients = ports.some(({ protocol, targetPort }) => protocol === "tcp" && targetPort === check.port);
    const target = [
      endpoint,
      ...(sendsProxyHeader && getsClients ? ["send-proxy-v2 check-send-proxy"] : []),
      ...(check.kind === "https" ? planTls(check.host) : []),
    ].join(" ");
    const request = requestOf(check, endpoint).map((field) => Buffer.from(field).toString("base64url"));
    const backend = check.kind === "https" ? "http" : check.kind;
    return [{ networkId, serviceId, backend, request, target, ...(check.timeoutMs && { timeoutMs: check.timeoutMs }) }];
  });
}

function requestOf(check: HealthCheck, endpoint: string): readonly (string | Buffer)[] {
  if (check.kind === "tcp") return [];
  const host = check.host ?? endpoint;
  return check.kind === "grpc" ? [encodeHealthCall(check.service, host, CHECK_USER_AGENT)] : [check.path, host];
}

/** The name is the only text of a user that a command has without encoding. */
function planTls(host = ""): readonly string[] {
  const name = /^([\w.-]+)(?::\d+)?$/.exec(host)?.[1];
  // For a server that is added at run time, `ssl` alone leaves the checks without TLS.
  return ["ssl check-ssl verify none", ...(name === undefined ? [] : [`check-sni ${name}`])];
}

/** HAProxy cannot change the pace of a server, so each phase has its own. */
export function serverOf({ id, phase, check }: CheckRun): string {
  return `${check.backend}/${[id, phase, ...check.request].join(":")}`;
}

/** The server continues from the verdict, so a new checker takes no VM out of its service, and puts none in. */
export function planAddServer(run: CheckRun, source: string): string {
  const server = serverOf(run);
  return [
    `add server ${server} ${run.check.target} source ${source} check inter ${timeoutOfCheck(run.check)}ms ${paces[run.phase]}`,
    `enable health ${server}`,
    `enable server ${server}`,
    `set server ${server} health ${run.verdict?.isPassing === false ? "down" : "up"}`,
  ].join("; ");
}

export const planDeleteServer = (server: string): string => `disable server ${server}; del server ${server}`;

/** Returns the same object if nothing has changed. @param row the statistics of its server */
export function judgeRun(run: CheckRun, row: StatisticsRow, nowMs: number): CheckRun {
  const { phase, verdict } = run;
  const { check_status: status = "INI" } = row;
  const result = status.replace("* ", "");
  if (result === "INI") return run;
  const isDown = row["status"]?.startsWith("DOWN") === true;
  if (result.endsWith("OK")) {
    if (isDown || verdict?.isPassing === true) return run;
    return { ...run, phase: "steady", verdict: { isPassing: true, message: "", timeMs: nowMs } };
  }
  // A star marks a check in progress, which has already erased the details of the last one.
  const timedOut = result.endsWith("TOUT");
  if (status !== result && !timedOut) return run;
  const message = timedOut ? `no answer within ${timeoutOfCheck(run.check) / 1000} s` : describeFailure(result, row);
  if (isDown && (verdict?.message !== message || timedOut !== (verdict.timedOut ?? false))) {
    const timeMs = verdict?.isPassing === false ? verdict.timeMs : nowMs;
    return { ...run, verdict: { isPassing: false, message, ...(timedOut && { timedOut }), timeMs } };
  }
  // The clock may have been set back.
  return phase === "starting" && Math.abs(nowMs - run.startTimeMs) > START_PERIOD_MS ? { ...run, phase: "late" } : run;
}

/**
 * It never quotes the guest. The result counts before the detail, in which HAProxy 2.6.12 can name the error of
 * another server's check.
 */
function describeFailure(result: string, { last_chk: detail = "", check_code: code, pxname }: StatisticsRow): string {
  if (result === "L7STS") return `status ${Number(code)}`;
  if (result === "L6RSP") return "the TLS handshake has failed";
  if (result === "L4CON" && detail.includes("Connection refused")) return CONNECTION_REFUSED;
  if (detail.includes("reset by peer")) return "connection closed without an answer";
  if (result !== "L7RSP") return "the VM cannot be reached";
  if (pxname === "http") return "the answer is not valid HTTP";
  return (
    healthAnswerSteps.find(({ failure }) => detail.includes(failure))?.failure ?? "connection closed without an answer"
  );
}
