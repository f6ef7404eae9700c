/** Reads the spans of one trace, within the size of an answer. They stay encoded. */
import { type LinkedSpan, mostNeededFirst } from "#model/telemetry/choose-spans.ts";
import type { RequestHalf } from "#model/telemetry/request-halves.ts";
import type { TraceChoice } from "#model/telemetry/trace-history.ts";
import { isInProjects } from "#model/telemetry/trace-search.ts";
import { hasFailed, readServedRequest } from "#telemetry/guest/group/served-request.ts";
import { type BlockReader, createBlockReader } from "./block-reader.ts";
import type { BlockRow, DayFile } from "./day-file.ts";
import { halfOf, type Head, type SpanOrigin } from "./entry.ts";
import { readerAt, readSpanFacts, spanFields } from "./span-facts.ts";

export interface EncodedTrace {
  readonly spans: readonly { readonly traceId: string; readonly origin: SpanOrigin; readonly bytes: Uint8Array }[];
  readonly droppedSpans: number;
  readonly halves: readonly RequestHalf[];
}

export interface FoundHead {
  readonly file: DayFile;
  readonly row: BlockRow;
  readonly head: Head;
  /** Its place in its block. */
  readonly index: number;
}

/** It has the place of a span instead of its bytes, which would keep their whole block in memory. */
interface Candidate extends LinkedSpan {
  readonly found: FoundHead;
  readonly position: number;
  readonly sizeBytes: number;
  readonly isFailed: boolean;
}

/** Most gRPC clients refuse responses above 4 MiB. Nodes and applications each have this room. */
export const answerLimits = { spans: 2_000, bytes: 1024 * 1024, linkedTraces: 32 } as const;
/**
 * Anybody can add to a trace without end, but that must not hide what others have added. So only this many blocks of a holder
 * are read from the trace's beginning, and as many from its end, where its root and its failure usually are.
 */
const BLOCKS_AT_EACH_END = 200;
/** After so many spans, only entries with a failure or a root are examined, up to as many again. */
const EXAMINED_SPANS = 50_000;
const SHARE_OF_EARLIEST = 0.25;

/** Yields the heads of this trace, and of those that it has caused, for which `isWanted` holds. */
export function* headsOf(
  files: readonly DayFile[],
  reader: BlockReader,
  traceId: string,
  isWanted: (head: Head) => boolean,
): Generator<FoundHead> {
  const blocks = files.flatMap((file) => file.blocksOf(traceId).map((row) => ({ file, row })));
  for (const ofHolder of Map.groupBy(blocks, ({ row }) => row.holder).values()) {
    const ends = new Set([...ofHolder.slice(0, BLOCKS_AT_EACH_END), ...ofHolder.slice(-BLOCKS_AT_EACH_END)]);
    for (const { file, row } of ends) {
      for (const [index, head] of reader.openHeads(file, row)(traceId))
        if (isWanted(head)) yield { file, row, head, index };
    }
  }
}

export function readTrace(files: readonly DayFile[], traceId: string, choice: TraceChoice): EncodedTrace {
  const isVisible = ({ isCopy, isOfApplication, project }: Head): boolean =>
    (choice.withCopies || !isCopy) && (!isOfApplication || isInProjects(choice.guests, project));
  const reader = createBlockReader();
  const own: FoundHead[] = [];
  const caused = new Map<string, Head>();
  for (const found of headsOf(files, reader, traceId, isVisible)) {
    if (found.head.traceId === traceId) own.push(found);
    else if (caused.size < answerLimits.linkedTraces) caused.set(found.head.traceId, found.head);
  }
  const ofCaused = [...caused].flatMap(([id, { vmId }]) => [
    ...headsOf(files, reader, id, (head) => head.traceId === id && head.vmId === vmId && isVisible(head)),
  ]);
  const ofApplications = [...own, ...ofCaused].filter(({ head }) => head.isOfApplication);
  const ofVms = [...Map.groupBy(ofApplications, ({ head }) => head.vmId).values()];
  // Those who have joined a trace get the room that the others have left.
  const ofNodes = own.filter(({ head }) => !head.isOfApplication);
  const wantedIds = new Set(choice.wantedSpanIds);
  const parts = [
    collect(reader, ofNodes, 1, wantedIds),
    ...ofVms.map((ofVm) => collect(reader, ofVm, 1 / ofVms.length, wantedIds)),
  ];
  return {
    spans: parts.flatMap(({ spans }) => spans),
    droppedSpans: parts.reduce((sum, part) => sum + part.droppedSpans, 0),
    halves: own.flatMap(({ head }) => halfOf(head)).slice(0, answerLimits.linkedTraces),
  };
}

/**
 * The earliest spans get a part of the room, because anybody can add failed spans or roots to a trace. Failed spans, wanted
 * ones and their ancestors get the rest first.
 * @param share of the answer
 */
export function collect(
  reader: BlockReader,
  heads: readonly FoundHead[],
  share: number,
  wantedIds: ReadonlySet<string> = new Set(),
): Omit<EncodedTrace, "halves"> {
  const { candidates, unexamined } = examine(reader, heads);
  const chosen = new Set<Candidate>();
  let chosenBytes = 0;
  function fill(part: number, inOrder: readonly Candidate[]): void {
    for (const span of inOrder) {
      if (chosen.size >= answerLimits.spans * part || chosenBytes >= answerLimits.bytes * part) return;
      if (!chosen.has(span)) chosenBytes += span.sizeBytes;
      chosen.add(span);
    }
  }
  const isNotable = ({ isFailed, spanId }: Candidate): boolean => isFailed || wantedIds.has(spanId);
  fill(share * SHARE_OF_EARLIEST, candidates);
  fill(share, mostNeededFirst(candidates, isNotable));
  const spans = candidates
    .filter((span) => chosen.has(span))
    .flatMap(({ found, position }) => {
      const stored = spansOf(reader, found)[position];
      // A part of the block would take the whole block with it to the other thread.
      return stored ? { traceId: found.head.traceId, origin: stored.origin, bytes: new Uint8Array(stored.bytes) } : [];
    });
  return { spans, droppedSpans: candidates.length - chosen.size + unexamined };
}

function spansOf(reader: BlockReader, { file, row, index }: FoundHead) {
  return reader.readEntries(file, row)[index]?.spans ?? [];
}

/** A span that the node has twice, such as one with its copy, is returned once. */
function examine(reader: BlockReader, heads: readonly FoundHead[]) {
  const candidates = new Map<string, Candidate>();
  let [examined, unexamined] = [0, 0];
  for (const found of heads) {
    const { head } = found;
    if (examined >= (head.isFailed || head.hasRoot === true ? 2 : 1) * EXAMINED_SPANS) {
      if (!head.isCopy) unexamined += head.spans;
      continue;
    }
    examined += head.spans;
    for (const [position, { origin, bytes }] of spansOf(reader, found).entries()) {
      const at = readerAt(bytes);
      const { spanId, parentSpanId, isServer, ...facts } = readSpanFacts(at);
      const isFailed = facts.isFailed || (isServer && hasFailed(readServedRequest(at, spanFields.attributes)) === true);
      const candidate = { spanId, parentSpanId, isFailed, found, position, sizeBytes: bytes.length };
      candidates.getOrInsert(head.traceId + spanId + origin.service, candidate);
    }
  }
  return { candidates: [...candidates.values()], unexamined };
}
