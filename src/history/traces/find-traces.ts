/**
 * Lists traces. The files say which rank a block can have at most, so the search takes the most promising block each
 * time, and ends when no other can change the list. It reads about as many blocks as it returns traces.
 */
import { CLIENT_SERVICE_NAME } from "#model/telemetry/recorded-span.ts";
import { MAXIMUM_NEAR_HALVES, PAIRING_WINDOW_MS, type RequestHalf } from "#model/telemetry/request-halves.ts";
import type { RequestMoment } from "#model/telemetry/trace-history.ts";
import {
  type FoundTraces,
  isInProjects,
  isInScope,
  isListed,
  joinSummaries,
  rankOf,
  type TraceQuery,
  type TraceScope,
  type TraceSummary,
} from "#model/telemetry/trace-search.ts";
import { type BlockReader, createBlockReader, keepLast } from "./block-reader.ts";
import type { DayFile } from "./day-file.ts";
import { halfOf, type Head } from "./entry.ts";
import { createSpanFilter } from "./match-attributes.ts";
import { collect, type FoundHead, headsOf } from "./read-trace.ts";
import { readerAt, readSpanFacts, readTexts, spanFields } from "./span-facts.ts";

export interface Search {
  readonly files: readonly DayFile[];
  /** All projects share the thread, so a search ends early rather than late. */
  readonly isOutOfTime: () => boolean;
}

type LocalTrace = Omit<FoundTraces, "isPartial">;

interface Candidate {
  readonly file: DayFile;
  readonly id: number;
  /** No head that is left in the block has a higher one. */
  readonly rank: number;
  /** So many of its best heads have been looked at. */
  readonly taken: number;
}

/** A search has no time to read more of one file. */
const MAXIMUM_BLOCKS = 2000;
/** A shorter text is part of too many IDs to be meant as one. */
const PART_OF_ID = /^[0-9a-f]{6,}$/;
const WHOLE_ID = /^[0-9a-f]{32}$/;

export function searchTraces(search: Search, query: TraceQuery): FoundTraces {
  const { files, isOutOfTime } = search;
  const reader = createBlockReader();
  const text = query.text.toLowerCase();
  const listedOf = ({ traces, copies }: LocalTrace): TraceSummary[] =>
    joinSummaries(traces, copies).filter((trace) => isListed(query, trace));
  if (WHOLE_ID.test(text)) {
    const trace = summarize(files, reader, text, query);
    return together(listedOf(trace).length > 0 ? [trace] : [], false);
  }

  const mayBeId = PART_OF_ID.test(text);
  const hasText = (head: Head): boolean =>
    text === "" || head.texts.some((each) => each.includes(text)) || (mayBeId && head.traceId.includes(text));
  const ofFiles = files.map((file) =>
    file.findBlocks(query, mayBeId ? "" : text, MAXIMUM_BLOCKS).map(({ id, rank }) => ({ file, id, rank, taken: 0 })),
  );
  /** Blocks up to this rank may be missing. */
  const horizon = Math.max(...ofFiles.map((blocks) => blocks[MAXIMUM_BLOCKS - 1]?.rank ?? -Infinity));
  const queue: Candidate[] = ofFiles.flat().sort((one, other) => one.rank - other.rank);
  const filter = createSpanFilter(query.attributes);
  const rankedHeads = keepLast((file, { id }: Candidate) =>
    file
      .findHeads(id, (head) => mayBeListed(query, head) && hasText(head), filter)
      .sort((one, other) => rankOf(query.order, other) - rankOf(query.order, one)),
  );
  const seen = new Set<string>();
  const found: { readonly rank: number; readonly trace: LocalTrace }[] = [];
  const lowestRank = (): number =>
    found.length < query.limit ? -Infinity : (found.at(-query.limit)?.rank ?? Infinity);
  const result = (isPartial: boolean): FoundTraces =>
    together(
      found.slice(-query.limit).map(({ trace }) => trace),
      isPartial,
    );

  for (let best = queue.pop(); best !== undefined && best.rank > lowestRank(); best = queue.pop()) {
    if (isOutOfTime()) return result(true);
    const heads = rankedHeads(best.file, best);
    const head = heads[best.taken];
    const isBest = head !== undefined && rankOf(query.order, head) >= (queue.at(-1)?.rank ?? -Infinity);
    const taken = best.taken + Number(isBest);
    const next = heads[taken];
    if (next !== undefined) insertByRank(queue, { ...best, taken, rank: rankOf(query.order, next) });
    if (!isBest || seen.has(head.traceId)) continue;
    seen.add(head.traceId);
    const trace = summarize(files, reader, head.traceId, query);
    const ranks = listedOf(trace).map((listed) => rankOf(query.order, listed));
    if (ranks.length > 0) insertByRank(found, { rank: Math.max(...ranks), trace });
  }
  return result(horizon > lowestRank());
}

export function summarizeTraces(search: Search, traceIds: readonly string[], scope: TraceScope): FoundTraces {
  const reader = createBlockReader();
  const traces: LocalTrace[] = [];
  for (const traceId of traceIds) {
    if (search.isOutOfTime()) break;
    traces.push(summarize(search.files, reader, traceId, scope));
  }
  return together(traces, traces.length < traceIds.length);
}

export function findHalves(
  { files, isOutOfTime }: Search,
  moments: readonly RequestMoment[],
  projects: TraceScope["projects"],
): RequestHalf[] {
  const halves: RequestHalf[] = [];
  const distanceOf = (half: RequestHalf, { vmId, startTimeMs }: RequestMoment): number =>
    half.vmId === vmId ? Math.abs(half.startTimeMs - startTimeMs) : Infinity;
  for (const file of files) {
    for (const id of file.findHalves(moments)) {
      if (isOutOfTime()) break;
      for (const half of file.readHeads(id).flatMap(halfOf)) {
        const isNear = moments.some((moment) => distanceOf(half, moment) <= PAIRING_WINDOW_MS);
        if (isNear && isInProjects(projects, half.project)) halves.push(half);
      }
    }
  }
  const sides = [...Map.groupBy(halves, ({ isOfEdge }) => isOfEdge).values()];
  const nearest = moments.flatMap((moment) =>
    sides.flatMap((side) =>
      side
        .filter((half) => distanceOf(half, moment) <= PAIRING_WINDOW_MS)
        .sort((one, other) => distanceOf(one, moment) - distanceOf(other, moment))
        .slice(0, MAXIMUM_NEAR_HALVES),
    ),
  );
  return [...new Set(nearest)];
}

/** Judges a head alone, as the files judge the subjects of a block. */
function mayBeListed(query: TraceQuery, head: Head): boolean {
  if (head.isOfApplication) return isInScope(query, head) && isListed(query, head);
  const findsCommands = query.text !== "" && query.route === "";
  // The searcher may not be allowed to see the attributes of such spans.
  if (head.project === "") return findsCommands && !query.withoutNodes && Object.keys(query.attributes).length === 0;
  // Other parts of an operation may make it longer, or name its VM.
  const part = head.vmId === "" && (findsCommands || head.isFailed) ? { ...head, vmId: query.vmId || "any" } : head;
  return isInScope(query, head) && isListed({ ...query, minimumDurationMs: 0 }, part);
}

/** Returns all that this node has of one trace. */
function summarize(files: readonly DayFile[], reader: BlockReader, traceId: string, scope: TraceScope): LocalTrace {
  const all = [...headsOf(files, reader, traceId, (head) => head.traceId === traceId)];
  const heads = all.map(({ head }) => head).filter((head) => isInScope(scope, head));
  const hasNodes = heads.some(({ isOfApplication }) => !isOfApplication);
  const commands = hasNodes
    ? nameCommands(
        reader,
        all.filter(({ head }) => !head.isOfApplication),
      )
    : undefined;
  const summaries = (ofCopies: boolean): TraceSummary[] =>
    joinSummaries(
      heads
        .filter(({ isCopy }) => isCopy === ofCopies)
        .map(({ isCopy: _copy, isExample: _example, texts: _texts, causes: _causes, half: _half, ...summary }) =>
          summary.isOfApplication ? summary : { ...summary, name: commands?.get(summary.project) ?? summary.name },
        ),
    );
  return {
    traces: summaries(false),
    copies: summaries(true),
    halves: heads.flatMap(halfOf).slice(0, MAXIMUM_NEAR_HALVES),
  };
}

/** It makes calls of every kind, so their own names say more. */
const CONSOLE_COMMAND = "blixard ui";
/** Clients can send spans that are each other's parents. */
const MAXIMUM_DEPTH = 64;
const projectKeys = new Set(["blixard.project.name"] as const);

/**
 * Returns for each project the name of the command, or else of the call, from which its first span comes. That span says
 * little: `blixard vm create` begins with a list of images, and the call of `blixard apply` belongs to no project.
 */
function nameCommands(reader: BlockReader, heads: readonly FoundHead[]): ReadonlyMap<string, string> {
  const spans = collect(reader, heads, 1).spans.map(({ origin, bytes }) => {
    const at = readerAt(bytes);
    const named = origin.service === CLIENT_SERVICE_NAME ? {} : readTexts(at, spanFields.attributes, projectKeys);
    return { ...readSpanFacts(at), project: named["blixard.project.name"] ?? "" };
  });
  const byId = new Map(spans.map((span) => [span.spanId, span]));
  function originOf(span: (typeof spans)[number], depth = 0): string {
    const parent = byId.get(span.parentSpanId);
    const isOrigin = parent === undefined || parent.name === CONSOLE_COMMAND || depth === MAXIMUM_DEPTH;
    return isOrigin ? span.name : originOf(parent, depth + 1);
  }
  const names = new Map<string, string>();
  for (const span of spans.sort((one, other) => one.startTimeMs - other.startTimeMs)) {
    names.getOrInsertComputed(span.project, () => originOf(span));
  }
  return names;
}

function together(parts: readonly LocalTrace[], isPartial: boolean): FoundTraces {
  return {
    traces: parts.flatMap(({ traces }) => traces),
    copies: parts.flatMap(({ copies }) => copies),
    halves: parts.flatMap(({ halves }) => halves),
    isPartial,
  };
}

/** @param items the lowest rank comes first */
function insertByRank<T extends { readonly rank: number }>(items: T[], item: T): void {
  items.splice(items.findLastIndex(({ rank }) => rank <= item.rank) + 1, 0, item);
}
