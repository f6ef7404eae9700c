/** Reads the spans of one trace, within the size of an answer. They stay encoded. */
import type { RequestHalf } from "#model/telemetry/request-halves.ts";
import type { TraceChoice } from "#model/telemetry/trace-history.ts";
import { isInProjects } from "#model/telemetry/trace-search.ts";
import { type BlockReader, createBlockReader } from "./block-reader.ts";
import type { BlockRow, DayFile } from "./day-file.ts";
import { halfOf, type Head, type SpanOrigin } from "./entry.ts";
import { readerAt, readSpanFacts } from "./span-facts.ts";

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

/** Most gRPC clients refuse responses above 4 MiB. Nodes and applications each have this room. */
export const answerLimits = { spans: 2_000, bytes: 1024 * 1024, linkedTraces: 32 } as const;
/** Anybody can add to a trace without end, but that must not hide what others have added. */
const BLOCKS_PER_HOLDER = 400;

/** Yields the heads of this trace, and of those that it has caused, for which `isWanted` holds. */
export function* headsOf(
  files: readonly DayFile[],
  reader: BlockReader,
  traceId: string,
  isWanted: (head: Head) => boolean,
): Generator<FoundHead> {
  const blocks = files.flatMap((file) => file.blocksOf(traceId).map((row) => ({ file, row })));
  for (const ofHolder of Map.groupBy(blocks, ({ row }) => row.holder).values()) {
    for (const { file, row } of ofHolder.slice(0, BLOCKS_PER_HOLDER)) {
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
  const parts = [collect(reader, ofNodes, 1), ...ofVms.map((ofVm) => collect(reader, ofVm, 1 / ofVms.length))];
  return {
    spans: parts.flatMap(({ spans }) => spans),
    droppedSpans: parts.reduce((sum, part) => sum + part.droppedSpans, 0),
    halves: own.flatMap(({ head }) => halfOf(head)).slice(0, answerLimits.linkedTraces),
  };
}

/** A span that the node has twice, such as one with its copy, is returned once. @param share of the answer */
export function collect(reader: BlockReader, heads: readonly FoundHead[], share: number): Omit<EncodedTrace, "halves"> {
  const room = { spans: answerLimits.spans * share, bytes: answerLimits.bytes * share };
  const isFull = (): boolean => room.spans <= 0 || room.bytes <= 0;
  const spans: EncodedTrace["spans"][number][] = [];
  const seen = new Set<string>();
  let droppedSpans = 0;
  for (const { file, row, head, index } of heads) {
    if (isFull()) {
      if (!head.isCopy) droppedSpans += head.spans;
      continue;
    }
    for (const { origin, bytes } of reader.readEntries(file, row)[index]?.spans ?? []) {
      const key = head.traceId + readSpanFacts(readerAt(bytes)).spanId + origin.service;
      if (seen.has(key)) continue;
      seen.add(key);
      if (isFull()) droppedSpans++;
      // A part of the block would take the whole block with it to the other thread.
      else spans.push({ traceId: head.traceId, origin, bytes: new Uint8Array(bytes) });
      room.spans--;
      room.bytes -= bytes.length;
    }
  }
  return { spans, droppedSpans };
}
