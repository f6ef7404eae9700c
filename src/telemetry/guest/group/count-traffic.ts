/** Turns the calls that were read from a VM's traffic into the counts that judge its version. */
import { addCalls, type CallCounts, callDurationBoundsMs, noCalls } from "#model/calls/call-counts.ts";
import { isRequestProtocol, type ObservedCalls } from "#model/calls/observed-calls.ts";
import { blameOf, shortenStatement, type StatementCounts } from "#model/group/query-counts.ts";
import { bucketOfDuration, type RequestCounts, sumCounts } from "#model/group/request-counts.ts";
import type { MemberCounts } from "../../guest-port.ts";

export type JudgedCalls = CallCounts & Pick<ObservedCalls, "side" | "protocol" | "text" | "status">;

const DATABASE_PROTOCOLS: ReadonlySet<string> = new Set(["postgresql", "mysql", "redis"]);

/** The answers of a database do not judge its own version, because it is slow for as long as its cache is cold. */
export function countTraffic(members: MemberCounts, vmId: string, observed: readonly JudgedCalls[]): void {
  const answered = observed.filter(({ side, protocol }) => side === "server" && isRequestProtocol(protocol));
  const sent = observed.filter(({ side, protocol }) => side === "client" && DATABASE_PROTOCOLS.has(protocol));
  if (answered.length > 0) members.addTraffic(vmId, "calls", toRequestCounts(answered));
  if (sent.length === 0) return;
  const statements = Array.from(Map.groupBy(sent, ({ text }) => text).values(), toStatement);
  const failures = statements.reduce((sum, each) => sum + each.failures, 0);
  const named = statements.filter(({ text }) => text !== "");
  members.addTraffic(vmId, "queries", { ...toRequestCounts(sent), failures }, named);
}

/** Bad rows in a batch fail some runs of a statement. A bug fails most of them. */
function toStatement(results: readonly JudgedCalls[]): StatementCounts {
  const callsOf = (some: readonly JudgedCalls[]): number => some.reduce((sum, { calls }) => sum + calls, 0);
  const { statement = [], data = [] } = Object.groupBy(results, ({ protocol, status = "" }) =>
    blameOf(protocol, status),
  );
  const failed = callsOf(data) > callsOf(results) / 2 ? [...statement, ...data] : statement;
  return {
    text: shortenStatement(results[0]?.text ?? ""),
    calls: callsOf(results),
    failures: callsOf(failed),
    durationSumMs: results.reduce((sum, { durationSumMs }) => sum + durationSumMs, 0),
    errorCode: failed[0]?.status ?? "",
  };
}

function toRequestCounts(parts: readonly CallCounts[]): RequestCounts {
  const { calls, failures, durationSumMs, durations: fine } = parts.reduce(addCalls, noCalls());
  const { durations } = sumCounts([]);
  for (const [index, count] of fine.entries()) {
    if (count === 0) continue;
    const bucket = bucketOfDuration(callDurationBoundsMs[index] ?? Infinity);
    durations[bucket] = (durations[bucket] ?? 0) + count;
  }
  return { requests: calls, failures, durationSumMs, durations };
}
