/** Maps queries and pages of logs to their messages, and checks what users send. */
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { unlessThrown } from "#base/errors.ts";
import {
  DeleteLogsRequestSchema,
  DeletedVmChoiceSchema,
  LogCursorSchema,
  SearchLogsRequestSchema,
  SearchLogsResponseSchema,
} from "#gen/api/blixard/node/v1/log_pb.ts";
import { LogEntrySchema, LogFilterSchema, type ReadLogsRequest } from "#gen/api/blixard/v1/log_pb.ts";
import {
  type DeletedVmChoice,
  type LogCursor,
  type LogDeletion,
  type LogEntry,
  type LogFilter,
  logOrigins,
  type LogQuery,
  logQueryLimits,
  logSeverities,
  type NodeLogPage,
} from "#model/log/log-query.ts";
import { invalid } from "#model/names.ts";
import { parseChoice } from "#model/vm/vm-field-kinds.ts";
import { required } from "#wire/field-rules.ts";
import { mapModel } from "#wire/mapping.ts";
import { parseProgramName } from "#model/program-names.ts";

const filterMapping = mapModel<LogFilter>().to(LogFilterSchema);
const cursorMapping = mapModel<LogCursor>().to(LogCursorSchema);
export const entryMapping = mapModel<LogEntry>().to(LogEntrySchema);
export const pageMapping = mapModel<NodeLogPage>().to(SearchLogsResponseSchema);
export const queryMapping = mapModel<LogQuery>().to(SearchLogsRequestSchema, {
  filter: required(filterMapping),
  cursor: required(cursorMapping),
});
export const deletionMapping = mapModel<LogDeletion>().to(DeleteLogsRequestSchema, {
  deleted: required(mapModel<DeletedVmChoice>().to(DeletedVmChoiceSchema)),
});

const MAXIMUM_CURSOR_BYTES = 64 * logQueryLimits.parts;

/** @throws BlixardError INVALID_ARGUMENT */
export function parseFilter(request: ReadLogsRequest): LogFilter {
  const { sinceMs, untilMs, search, version, ...words } = filterMapping.fromWire(
    request.filter ?? create(LogFilterSchema),
  );
  const { searchLength } = logQueryLimits;
  if (search.length > searchLength) {
    throw invalid("filter.search", "the text to search for is too long", `Use at most ${searchLength} characters.`);
  }
  if (!/^(?:[\da-f]{32})?$/i.test(words.traceId)) {
    throw invalid("filter.traceId", "the trace ID is not valid", "Give all of its 32 hexadecimal digits.");
  }
  const severity = parseChoice(words.severity || undefined, logSeverities, "filter.severity") ?? "";
  const origins = [...new Set(words.origins)].flatMap((word) => parseChoice(word, logOrigins, "filter.origins") ?? []);
  const program = parseProgramName(words.program, "filter.program");
  return { sinceMs, untilMs, search, version, severity, origins, program, traceId: words.traceId.toLowerCase() };
}

/** A cursor grants nothing: its offsets apply only to the logs that the request selects. @throws BlixardError INVALID_ARGUMENT */
export function parseCursor({ cursor: bytes, fromEnd }: ReadLogsRequest): LogCursor {
  if (bytes.length === 0) return { isBackward: fromEnd, hasBegun: false, startTimeMs: 0, offsets: [] };
  const read = () => cursorMapping.fromWire(fromBinary(LogCursorSchema, bytes, { readUnknownFields: false }));
  const cursor = bytes.length > MAXIMUM_CURSOR_BYTES ? undefined : unlessThrown(read);
  if (cursor?.hasBegun === true && cursor.offsets.length <= logQueryLimits.parts) {
    if ([cursor.startTimeMs, ...cursor.offsets.map(({ offset }) => offset)].every(Number.isSafeInteger)) return cursor;
  }
  throw invalid("cursor", "the cursor is not valid", "Use the cursor of an earlier response.");
}

export function encodeCursor(cursor: LogCursor): Uint8Array {
  return toBinary(LogCursorSchema, cursorMapping.toWire(cursor));
}
