/** `blixard group history`, `group trace` and `explain group` */
import { ExplainGroupResponseSchema, ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import {
  type Group,
  GroupAssignedSchema,
  GroupService,
  type GroupVersion,
  GroupVersionSchema,
} from "#gen/api/blixard/v1/group_pb.ts";
import { GetTraceResponseSchema, TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { releaseText } from "#kinds/declared/group/group-texts.ts";
import { assignedOf, MAXIMUM_VERSIONS, versionOf } from "#kinds/declared/group/versions.ts";
import {
  changeTexts,
  evidenceFigures,
  evidenceRows,
  releaseProperties,
  releaseTimeline,
  traceIdOfRelease,
} from "#view/group/release-texts.ts";
import { linesUpToFailure } from "#view/log/trace-logs.ts";
import { secondText } from "#view/time.ts";
import { defineCommand, flag, textOption } from "../../command.ts";
import { requireWithin } from "../../field-options.ts";
import { showLastLines } from "../../log/last-lines.ts";
import { nodeOptions } from "../../node-options.ts";
import { renderProperties, tableBelow, type TableLayout } from "../../output/table.ts";
import { printable } from "../../output/text.ts";
import { timelineLines } from "../../output/timeline.ts";
import { usageError } from "../../usage-error.ts";
import { wholeNumber } from "../../values.ts";
import { nameArgument } from "../object-commands.ts";
import { traceLines, waterfallOptions } from "../vm/trace.ts";

export function parseVersion(text: string): number {
  return requireWithin({ minimum: 1, maximum: 2 ** 32 - 1 }, wholeNumber(text), text, String);
}

/** @param text default: the newest. @throws BlixardError OBJECT_NOT_FOUND */
function findVersion(group: Group, text: string | undefined): GroupVersion {
  const { versions } = assignedOf(group);
  const found = text === undefined ? versions[0] : versionOf(group, parseVersion(text));
  if (found !== undefined) return found;
  throw new BlixardError("OBJECT_NOT_FOUND", `group ${group.metadata?.name} has no version ${text}`, {
    hint: `Its history has ${versions.map(({ number }) => number).join(", ")}.`,
  });
}

export const groupHistory = defineCommand({
  summary: "Shows the versions of a group, and how their releases ended.",
  description: `A group keeps up to ${MAXIMUM_VERSIONS} versions, and always the good one.`,
  arguments: {
    name: nameArgument(groupKind),
    version: { description: "Show only this version, with its phases and its evidence.", optional: true },
  },
  options: nodeOptions,
  examples: {
    "List the versions": "blixard group history web",
    "Why did version 7 fail?": "blixard group history web 7",
  },
  readOnly: true,
  async run({ node, printer }, { name, version: number }) {
    const group = await node.client(GroupService).getGroup({ name });
    if (number === undefined) return printer.message(GroupAssignedSchema, assignedOf(group), () => historyLines(group));
    const version = findVersion(group, number);
    await printer.message(GroupVersionSchema, version, (layout) => versionLines(group, version, layout));
  },
});

/** A table would cut the reasons, which matter most. */
function historyLines(group: Group): readonly string[] {
  const { versions, goodVersion } = assignedOf(group);
  return versions.flatMap((version, index) => {
    const { number, created } = version;
    const traceId = traceIdOfRelease(version);
    const details = [
      ...changeTexts(group, version),
      releaseText(version),
      ...(traceId === "" ? [] : [`trace ${traceId}`]),
    ];
    const title = `version ${number}${number === goodVersion ? " (the good one)" : ""}, ${secondText(created?.time)} by ${created?.caller}`;
    return [...(index === 0 ? [] : [""]), title, ...details.map((text) => `  ${text}`)].map(printable);
  });
}

function versionLines(group: Group, version: GroupVersion, layout: TableLayout): readonly string[] {
  return [
    ...renderProperties(releaseProperties(group, version), layout),
    ...tableBelow(evidenceRows(version), layout, [
      { title: "COUNTED BY", value: ({ source }) => source },
      { title: "VERSION", align: "right", value: (row) => String(row.version) },
      ...evidenceFigures.map(([title, value]) => ({ title: title.toUpperCase(), align: "right" as const, value })),
    ]),
    ...tableBelow(releaseTimeline(group, version), layout, [
      { title: "TIME", value: ({ time }) => secondText(time) },
      { title: "PHASE", value: ({ kind }) => kind },
    ]),
  ];
}

export const groupTrace = defineCommand({
  summary: "Shows the trace of a release, or of a request that it has failed.",
  description: "The servers keep a copy of the trace, so it outlives its members and their nodes.",
  arguments: {
    name: nameArgument(groupKind),
    version: { description: "Number of the version (default: the newest).", optional: true },
  },
  options: {
    failed: flag("Show a request that the version has failed or answered slowly, instead of its release."),
    id: textOption("TRACE", "Trace to show, by its ID."),
    ...waterfallOptions,
    ...nodeOptions,
  },
  examples: {
    "See the steps of the last release": "blixard group trace web",
    "See a request that version 7 has failed": "blixard group trace web 7 --failed",
  },
  readOnly: true,
  async run(context, { name, version }, { id, failed, ...shown }) {
    const { node, io, printer } = context;
    if (id !== undefined && (failed || version !== undefined))
      usageError("--id already names the trace", "Leave out the version and --failed.");
    const value = id ?? chooseTrace(findVersion(await node.client(GroupService).getGroup({ name }), version), failed);
    const trace = await node.client(TelemetryService).getTrace({ subject: { case: "traceId", value } });
    await printer.message(GetTraceResponseSchema, trace, (layout) => traceLines(trace, shown, layout, io));
    if (!failed && id === undefined) return;
    const { project } = shown;
    if (await showLastLines(context, { source: `group/${name}`, traceId: trace.logTraceId || trace.traceId, project }))
      return;
    const nearby = linesUpToFailure(trace.spans);
    if (nearby !== undefined) await showLastLines(context, { ...nearby, project });
  },
});

function chooseTrace(version: GroupVersion, isOfRequest: boolean): string {
  const traceId = isOfRequest ? version.release?.evidence?.failedTraceId : traceIdOfRelease(version);
  if (traceId) return traceId;
  const subject = isOfRequest ? "a failed request" : "its release";
  throw new BlixardError("TRACE_NOT_FOUND", `version ${version.number} has no trace of ${subject}`, {
    hint: "`blixard group history` shows what is known about it.",
  });
}

export const explainGroup = defineCommand({
  summary: "Shows what happened to the members of a group, and for how long none served.",
  arguments: { name: nameArgument(groupKind) },
  options: nodeOptions,
  examples: { "What has happened to it?": "blixard explain group web" },
  readOnly: true,
  async run({ node, printer }, { name }) {
    const response = await node.client(ExplainService).explainGroup({ name });
    await printer.message(ExplainGroupResponseSchema, response, (layout) => timelineLines(response, layout));
  },
});
