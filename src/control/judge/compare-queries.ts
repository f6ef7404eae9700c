/**
 * Finds a version whose requests make many more queries, and are slower for it: the N+1 problem. Pure.
 *
 * Such a version may take 60 ms instead of 10 ms, which the tests of `compare-source.ts` tolerate. But the delay grows with
 * the data, and so does the load of the database.
 *
 * Two harmless things look the same in one round. A cold cache makes many queries, but fewer from minute to minute, so the
 * rule compares two periods. A batch beside the web server makes many too, but they take far more time than the requests
 * have lost. Totals tell these apart, and need no guess about which request has caused a query.
 */
import { create } from "@bufbuild/protobuf";
import {
  type QueryEvidence,
  QueryEvidenceSchema,
  type QueryLoad,
  type SourceEvidence,
} from "#gen/api/blixard/v1/group_pb.ts";
import { leadingStatements, type Measure, rankStatements, type StatementCounts } from "#model/group/query-counts.ts";
import type { RequestCounts } from "#model/group/request-counts.ts";

/** The members of one version have answered these requests, and sent these queries. */
export interface Work {
  readonly calls: RequestCounts | undefined;
  readonly queries: RequestCounts | undefined;
}

type Load = Omit<QueryLoad, "$typeName" | "$unknown">;

/** A period lasts until it has all of these, for each version. */
const PERIOD = { rounds: 6, requests: 30 };
/** For each request, the new version makes so many times the queries of the old one, and at least so many more. */
const MANY_QUERIES = { factor: 3, added: 10 };
const SLOWER = { factor: 1.5, addedMs: 5 };
/** Queries of one request may run side by side, so together they may take longer than the request has lost. */
const MOST_OVERLAP = 2;
/** If the added queries fall below this share from one period to the next, a cache is filling. */
const STEADY_SHARE = 0.9;

/** @param ofOld undefined if the old version has no members. Its totals then stand in */
export function compareQueries(
  before: QueryEvidence | undefined,
  round: { readonly ofNew: Work; readonly ofOld: Work | undefined; readonly statements: readonly StatementCounts[] },
  sources: readonly SourceEvidence[],
): QueryEvidence | undefined {
  if (before === undefined && (round.ofNew.queries?.requests ?? 0) === 0) return undefined;
  const goesOn = before !== undefined && !isComplete(before);
  const totalOf = (name: string) => sources.find(({ source }) => source === name)?.oldTotal;
  // Queries from before the first counted request belong to no request.
  const hasBegun = (goesOn && before.rounds > 0) || (round.ofNew.calls?.requests ?? 0) > 0;
  return create(QueryEvidenceSchema, {
    statements: leadingStatements([...(before?.statements ?? []), ...round.statements]),
    earlierAdded: before === undefined || goesOn ? (before?.earlierAdded ?? 0) : addedQueriesOf(before),
    ...(hasBegun && {
      rounds: (goesOn ? before.rounds : 0) + 1,
      newLoad: addWork(goesOn ? before.newLoad : undefined, round.ofNew),
      oldLoad: round.ofOld
        ? addWork(goesOn ? before.oldLoad : undefined, round.ofOld)
        : addWork(undefined, { calls: totalOf("calls"), queries: totalOf("queries") }),
    }),
  });
}

function addWork(load: Load | undefined, { calls, queries }: Work): Load {
  return {
    requests: (load?.requests ?? 0) + (calls?.requests ?? 0),
    requestSumMs: (load?.requestSumMs ?? 0) + (calls?.durationSumMs ?? 0),
    queries: (load?.queries ?? 0) + (queries?.requests ?? 0),
    querySumMs: (load?.querySumMs ?? 0) + (queries?.durationSumMs ?? 0),
  };
}

function isComplete({ rounds, newLoad, oldLoad }: QueryEvidence): boolean {
  return rounds >= PERIOD.rounds && Math.min(newLoad?.requests ?? 0, oldLoad?.requests ?? 0) >= PERIOD.requests;
}

/** Undefined: a version has had no request. */
export function perRequest({ newLoad, oldLoad }: QueryEvidence) {
  if (!newLoad?.requests || !oldLoad?.requests) return undefined;
  const meansOf = ({ requests, requestSumMs, queries, querySumMs }: Load) => ({
    requestMs: requestSumMs / requests,
    queries: queries / requests,
    queryMs: querySumMs / requests,
  });
  return { ofNew: meansOf(newLoad), ofOld: meansOf(oldLoad) };
}

/** Returns what has made the requests of the new version slower: the number of their queries, or their time. */
export function findCause(evidence: QueryEvidence): Exclude<Measure, "failures"> | undefined {
  const { ofNew, ofOld } = perRequest(evidence) ?? {};
  if (ofNew === undefined || ofOld === undefined) return undefined;
  const [lostMs, addedMs] = [ofNew.requestMs - ofOld.requestMs, ofNew.queryMs - ofOld.queryMs];
  if (ofNew.requestMs < SLOWER.factor * ofOld.requestMs + SLOWER.addedMs) return undefined;
  if (addedMs > MOST_OVERLAP * lostMs) return undefined;
  if (areManyMoreQueries(ofNew.queries, ofOld.queries)) return "calls";
  return addedMs >= lostMs / 2 ? "durationSumMs" : undefined;
}

/** Both numbers are for one request. */
export function areManyMoreQueries(ofNew: number, ofOld: number): boolean {
  return ofNew >= Math.max(MANY_QUERIES.factor * ofOld, ofOld + MANY_QUERIES.added);
}

/** Returns 0 unless the period shows many more queries, and requests that are slower for them. */
function addedQueriesOf(evidence: QueryEvidence): number {
  const means = findCause(evidence) === "calls" ? perRequest(evidence) : undefined;
  return means === undefined ? 0 : means.ofNew.queries - means.ofOld.queries;
}

export function makesTooManyQueries(evidence: QueryEvidence): boolean {
  const { earlierAdded } = evidence;
  return isComplete(evidence) && earlierAdded > 0 && addedQueriesOf(evidence) >= STEADY_SHARE * earlierAdded;
}

/** More time may prove it. */
export function mayMakeTooManyQueries(evidence: QueryEvidence | undefined): boolean {
  return (
    evidence !== undefined && (addedQueriesOf(evidence) > 0 || (evidence.earlierAdded > 0 && !isComplete(evidence)))
  );
}

export function leadingStatement(evidence: QueryEvidence | undefined, measure: Measure): StatementCounts | undefined {
  return rankStatements(evidence?.statements ?? [], measure)[0];
}
