/** Turns a problem into entries of a timeline. Pure. */
import { create } from "@bufbuild/protobuf";
import { type TimelineEntry, TimelineEntrySchema } from "#gen/api/blixard/v1/explain_pb.ts";
import type { Problem } from "#gen/api/blixard/v1/problem_pb.ts";
import { problemPath } from "./paths.ts";

/** Returns its beginning, and its end if it has one. */
export function problemTimeline({ id, title, reason, startTime, endTime, traceId }: Problem): readonly TimelineEntry[] {
  const both = { actor: "leader", path: problemPath(id) };
  const began = { ...both, time: startTime, kind: "problem", message: title, reasons: [reason], traceId };
  const ended = { ...both, time: endTime, kind: "problem_ended", message: `this problem ended: ${title}` };
  return (endTime === undefined ? [began] : [began, ended]).map((entry) => create(TimelineEntrySchema, entry));
}
