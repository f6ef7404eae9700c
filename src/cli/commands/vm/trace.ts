/** `blixard vm trace` */
import { create } from "@bufbuild/protobuf";
import {
  GetTraceRequestSchema,
  type GetTraceResponse,
  GetTraceResponseSchema,
  TelemetryService,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import { anyText, defineCommand, flag, option } from "../../command.ts";
import type { CliIo } from "../../io.ts";
import { nodeOptions } from "../../node-options.ts";
import { supportsUnicode } from "../../output/style.ts";
import type { TableLayout } from "../../output/table.ts";
import { foldSpans } from "#view/fold-spans.ts";
import { toWaterfallSpan, traceSentence } from "#view/trace-texts.ts";
import { renderWaterfall } from "../../waterfall/render-waterfall.ts";
import { vmArgument } from "./vm-operation.ts";

const WIDTH_WITHOUT_TERMINAL = 120;

export const vmTrace = defineCommand({
  description:
    "The trace comes from the node's memory. It is available at any sampling ratio and without a tracing backend.",
  arguments: { vm: vmArgument },
  options: {
    operation: option(
      "create|latest|move|backup|ID",
      "Operation to show (default: create). `move` is the last move to another node, and `backup` the last backup. `blixard vm get` lists the IDs of operations.",
      anyText,
      {
        values: ["create", "latest", "move", "backup"],
      },
    ),
    attributes: flag("Show the attributes of spans.", { short: "a" }),
    all: flag("Also show calls to the store that succeeded within 100 ms."),
    ...nodeOptions,
  },
  examples: [
    { command: "blixard vm trace web", explanation: "See how long each step of the creation took" },
    {
      command: "blixard vm trace web --operation move",
      explanation: "See how the VM came back after its node was lost",
    },
    {
      command: "blixard vm trace web --operation latest -a",
      explanation: "Show the latest operation with all attributes",
    },
  ],
  readOnly: true,
  run: async ({ node, io, printer, signal }, { vm }, { operation = "", ...shown }) => {
    const telemetry = await node.client(TelemetryService);
    const response = await telemetry.getTrace(
      create(GetTraceRequestSchema, { subject: { case: "vm", value: vm }, operation }),
      { signal },
    );
    await printer.message(GetTraceResponseSchema, response, (layout) => traceLines(response, shown, layout, io));
  },
});

function traceLines(
  trace: GetTraceResponse,
  { attributes, all }: { readonly attributes: boolean; readonly all: boolean },
  layout: TableLayout,
  io: CliIo,
): readonly string[] {
  const { spans: shown, folded } = all ? { spans: trace.spans, folded: "" } : foldSpans(trace.spans);
  const spans = shown.map((span) => toWaterfallSpan(span, attributes));
  const waterfall = renderWaterfall(spans, {
    width: layout.width ?? WIDTH_WITHOUT_TERMINAL,
    ...(layout.style === undefined ? {} : { style: layout.style }),
    unicode: supportsUnicode(io.environment),
  });
  const lost =
    trace.droppedSpans === 0n
      ? []
      : [`${trace.droppedSpans} older spans of this trace are no longer in the node's memory.`];
  return [traceSentence(trace), ...lost, ...waterfall, ...(folded === "" ? [] : [`Not shown: ${folded} (--all).`])];
}
