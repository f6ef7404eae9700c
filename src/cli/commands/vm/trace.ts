/** `blixard vm trace` */
import {
  type GetTraceResponse,
  GetTraceResponseSchema,
  type SearchTracesResponse,
  SearchTracesResponseSchema,
  TelemetryService,
  type TraceSummary,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import { doubtNotes } from "#view/call-spans.ts";
import { foldOtherVms, foldSpans } from "#view/fold-spans.ts";
import { timeAgo } from "#view/relative-time.ts";
import { durationText, shortName, toWaterfallSpans, traceSentence } from "#view/trace-texts.ts";
import { localTimeText } from "#view/typed-time.ts";
import { defineCommand, flag, textOption } from "../../command.ts";
import type { CliIo } from "../../io.ts";
import { nodeOptions, vmArgument } from "../../node-options.ts";
import { supportsUnicode } from "../../output/style.ts";
import { type Column, renderTable, type TableLayout, withProjectColumn } from "../../output/table.ts";
import { usageError } from "../../usage-error.ts";
import { renderWaterfall } from "../../waterfall/render-waterfall.ts";

const WIDTH_WITHOUT_TERMINAL = 120;

export const waterfallOptions = {
  attributes: flag("Show the attributes of spans.", { short: "a" }),
  all: flag("Also show calls to the store that succeeded within 100 ms, and what the operation did for other VMs."),
};

export const vmTrace = defineCommand({
  summary: "Shows the trace of a VM's creation or of a later operation.",
  description:
    "The trace comes from the history of the nodes. It is available at any sampling ratio and without a tracing backend. It includes the spans that programs in the guest have sent to localhost over OTLP.",
  arguments: {
    vm: { ...vmArgument, description: "Name or ID of the VM. With --id, it is not needed.", optional: true },
  },
  options: {
    operation: textOption(
      "create|latest|move|backup|ID",
      "Operation to show (default: create). `move` is the last move to another node, and `backup` the last backup. `blixard vm get` lists the IDs of operations.",
      { values: ["create", "latest", "move", "backup"] },
    ),
    list: flag("List the latest traces of the VM and of its application."),
    id: textOption("TRACE", "Trace to show, by its ID from --list."),
    ...waterfallOptions,
    ...nodeOptions,
  },
  examples: {
    "See how long each step of the creation took": "blixard vm trace web",
    "See how the VM came back after its node was lost": "blixard vm trace web --operation move",
    "Show the latest operation with all attributes": "blixard vm trace web --operation latest -a",
    "Find the traces of the application's requests": "blixard vm trace web --list",
  },
  readOnly: true,
  run: async ({ node, io, printer }, { vm = "" }, { operation, list, id, ...shown }) => {
    if ([list, id !== undefined, operation !== undefined].filter(Boolean).length > 1) {
      usageError("--operation, --list and --id exclude each other", "Use one of them.");
    }
    if (vm === "" && id === undefined) usageError("the VM is missing", "Name a VM, or a trace with --id.");
    const telemetry = node.client(TelemetryService);
    if (list) {
      const found = await telemetry.searchTraces({ vm });
      return printer.message(SearchTracesResponseSchema, found, (layout) =>
        listLines(found, layout, io.now(), { isOfOneVm: true }),
      );
    }
    const subject = id === undefined ? ({ case: "vm", value: vm } as const) : ({ case: "traceId", value: id } as const);
    const response = await telemetry.getTrace({ subject, operation: operation ?? "" });
    await printer.message(GetTraceResponseSchema, response, (layout) =>
      traceLines(response, { ...shown, vm }, layout, io),
    );
  },
});

function silentLines(nodeIds: readonly string[]): readonly string[] {
  return nodeIds.length === 0 ? [] : [`Spans may be missing: ${nodeIds.join(", ")} did not answer.`];
}

export function listLines(
  { traces, silentNodes, partial }: SearchTracesResponse,
  layout: TableLayout,
  nowMs: number,
  { allProjects = false, isOfOneVm = false, isOfPeriod = false },
): readonly string[] {
  // In a period of the past, all traces would have the same age.
  const timeOf = (timeMs: number): string => (isOfPeriod ? localTimeText(timeMs) : timeAgo(timeMs, nowMs));
  const columns: readonly Column<TraceSummary>[] = [
    { title: "TRACE", value: ({ traceId }) => traceId },
    { title: "BEGAN", value: ({ startTimeUnixNano }) => timeOf(Number(startTimeUnixNano) / 1e6) },
    { title: "DURATION", align: "right", value: durationText },
    { title: "SPANS", align: "right", value: ({ spans }) => String(spans) },
    isOfOneVm ? { title: "SERVICE", value: ({ service }) => service } : { title: "VM", value: ({ vmName }) => vmName },
    ...(isOfOneVm || traces.every(({ stackService }) => stackService === undefined)
      ? []
      : [{ title: "SERVICE", value: ({ stackService = "" }: TraceSummary) => stackService }]),
    { title: "ROUTE", value: ({ route }) => (isOfOneVm ? "" : route) },
    { title: "NAME", value: ({ name, failed }) => `${shortName(name)}${failed ? " (failed)" : ""}` },
  ];
  const none = isOfOneVm ? "The nodes have no traces of this VM." : "The nodes have no such traces.";
  return [
    ...(traces.length === 0 ? [none] : renderTable(traces, layout, withProjectColumn(columns, allProjects))),
    ...silentLines(silentNodes),
    ...(partial ? ["Traces may be missing, because the search took too long. Ask for a shorter time."] : []),
  ];
}

export function traceLines(
  trace: GetTraceResponse,
  { attributes, all, vm = "" }: { readonly attributes: boolean; readonly all: boolean; readonly vm?: string },
  layout: TableLayout,
  io: CliIo,
): readonly string[] {
  const own = foldOtherVms(trace.spans, vm);
  const short = foldSpans(own.spans);
  const folded = all ? "" : [own.folded, short.folded].filter((text) => text !== "").join(", and ");
  const spans = toWaterfallSpans(all ? trace.spans : short.spans, attributes);
  const { width = WIDTH_WITHOUT_TERMINAL } = layout;
  const waterfall = renderWaterfall(spans, { ...layout, width, unicode: supportsUnicode(io.environment) });
  const lost =
    trace.droppedSpans === 0n ? [] : [`${trace.droppedSpans} further spans of this trace did not fit into the answer.`];
  return [
    traceSentence(trace),
    ...lost,
    ...silentLines(trace.silentNodes),
    ...waterfall,
    ...doubtNotes(spans),
    ...(folded === "" ? [] : [`Not shown: ${folded} (--all).`]),
  ];
}
