/** What `blixard explain` says of an object of any kind. Pure. */
import { create } from "@bufbuild/protobuf";
import { type TimelineEntry, TimelineEntrySchema } from "#gen/api/blixard/v1/explain_pb.ts";
import type { Change } from "#gen/api/blixard/v1/object_pb.ts";
import { type Kind, nameOf, type ObjectOf } from "#kinds/kind.ts";
import { describeObject } from "#kinds/object-errors.ts";
import { nameInStackId } from "#model/stack.ts";

export function explainObject(kind: Kind, object: ObjectOf): { summary: string; entries: TimelineEntry[] } {
  const { generation, created, updated, appliedFrom } = object.metadata;
  const file = appliedFrom === "" ? "" : `, and belongs to stack ${nameInStackId(appliedFrom)}`;
  const warnings = (kind.warnings?.(object) ?? []).map((warning) => ` Warning: ${warning}`).join("");
  const now = kind.explain === undefined ? "" : ` ${kind.explain(object)}${warnings}`;
  return {
    summary: `The ${describeObject(nameOf(kind, object))} has generation ${generation}${file}.${now}`,
    entries: [
      ...changeEntry(created, "created it"),
      ...(generation > 1 ? changeEntry(updated, "made the last change") : []),
    ],
  };
}

export function changeEntry(change: Change | undefined, message: string): readonly TimelineEntry[] {
  if (change?.time === undefined) return [];
  const { time, caller: actor, trace } = change;
  return [create(TimelineEntrySchema, { time, actor, message, traceId: trace?.traceId ?? "" })];
}
