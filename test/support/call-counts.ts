/** Counts of calls, as the reader of a node hands them over. */
import { bucketOfCall, type CallParty, type CountedCalls, partyKinds } from "#model/calls/call-counts.ts";
import type { CallQuery } from "#model/calls/call-query.ts";

export const ANY_CALLS: Omit<CallQuery, "startMs" | "endMs"> = {
  ...{ project: "shop", earliestMs: 0, subjects: [], version: 0 },
  ...{ text: "", order: "time", stepMs: 0 },
};

/** @param path such as `group/web` */
export function aParty(path: string, version = 0): CallParty {
  const [word, name = ""] = path.split("/");
  return { kind: partyKinds.find((kind) => kind === word) ?? "outside", name, program: "", version };
}

/** An operation with a path is one of HTTP, and any other one of PostgreSQL. */
export function aCount(
  caller: CallParty,
  callee: CallParty,
  operation: string,
  durationsMs: readonly number[],
  { failures = 0, protocol = operation.includes(" /") ? "http" : "postgresql" } = {},
): CountedCalls {
  const port = protocol === "http" ? 80 : 5432;
  const durations = Array.from({ length: bucketOfCall(Math.max(...durationsMs)) + 1 }, () => 0);
  for (const bucket of durationsMs.map(bucketOfCall)) durations[bucket] = (durations[bucket] ?? 0) + 1;
  return {
    link: { caller, callee, port, protocol },
    operation,
    calls: durationsMs.length,
    failures,
    durationSumMs: durationsMs.reduce((sum, each) => sum + each, 0),
    longestMs: Math.max(...durationsMs),
    durations,
  };
}
