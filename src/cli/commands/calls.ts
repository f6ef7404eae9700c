/** `blixard calls` */
import { type CallRow, type ListCallsResponse, ListCallsResponseSchema } from "#gen/api/blixard/v1/call_pb.ts";
import { SearchTracesResponseSchema, TelemetryService, TraceOrder } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import { callOrders, callQueryLimits } from "#model/calls/call-query.ts";
import { askForCalls, attributesOfRow, type Comparison, parseComparison } from "#view/call-choice.ts";
import {
  callColumns,
  callNotes,
  callsHeading,
  createEndTexts,
  NO_CALLS,
  operationText,
  unreadNotes,
} from "#view/call-texts.ts";
import { countText } from "#view/counts.ts";
import { choiceOption, defineCommand, flag, option, textOption } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { nodeOptions } from "../node-options.ts";
import { Printer } from "../output/printer.ts";
import { supportsUnicode } from "../output/style.ts";
import { type Column, renderTable, type TableLayout } from "../output/table.ts";
import { printable } from "../output/text.ts";
import { periodOptions, readPeriod } from "../period-options.ts";
import { usageError } from "../usage-error.ts";
import { wholeNumber } from "../values.ts";
import { listLines } from "./vm/trace.ts";

const EXAMPLES = 10;
/** A narrower terminal has no room for all figures beside the statement. */
const WIDTH_OF_ALL_COLUMNS = 130;

function comparisonOf(text: string): Comparison {
  const hint = "Write previous, an age such as 1d, a time such as 14:05, versions, or a version such as v3.";
  return parseComparison(text) ?? usageError(`"${text}" is neither a period nor a version`, hint);
}

export const calls = defineCommand({
  summary: "Lists the endpoints and statements that take the most time.",
  description:
    "The nodes read HTTP, gRPC, FastCGI, PostgreSQL, MySQL and Redis from the traffic, so programs need no SDK. The default period is the last hour, or the last week for versions. TOTAL is the time of all calls together. PER REQUEST divides the calls by the requests that their caller has served. In a comparison, ADDED is the time that the calls took beyond what the same work took before.",
  arguments: {
    name: {
      description:
        "Name of a service, a stack, a group, a job or a VM. They are tried in this order. Write shop/web, stack/NAME, group/NAME or vm/NAME to choose. Default: the whole project.",
      optional: true,
      complete: "logs",
    },
  },
  options: {
    ...periodOptions("Count only calls"),
    version: option("NUMBER", "Count only the calls of this version of a service or a group.", wholeNumber),
    compare: option(
      "WHAT",
      "Compare with `previous` (the period before), 1d (the same period a day earlier), 9:00 (the period that begins then), `versions` (the version before), or v3 (that version).",
      comparisonOf,
    ),
    search: textOption("TEXT", "List only endpoints and statements with this text, in upper or lower case.", {
      short: "s",
    }),
    sort: choiceOption(callOrders, "Which rows come first (default: time, or the largest change in a comparison).", {
      placeholder: "ORDER",
    }),
    limit: option("N", "Number of rows, at most 500 (default: 20).", wholeNumber, { short: "n" }),
    examples: option(
      "ROW",
      "List the slowest traces of this row. With --sort failures, list failed ones.",
      wholeNumber,
    ),
    json: flag("The same as -o json."),
    ...nodeOptions,
  },
  examples: {
    "See where the time of a stack goes": "blixard calls shop",
    "See what was different when it was slow": "blixard calls web --at 10:05 --compare previous",
    "See what the latest release has changed": "blixard calls web --compare versions",
    "Find traces with the statement of the first row": "blixard calls web --at 10:05 --examples 1",
  },
  readOnly: true,
  async run(given, { name = "" }, options) {
    const context = options.json ? { ...given, printer: new Printer("json", given.io) } : given;
    const { node, io, printer } = context;
    const { version = 0, compare: comparison, search: text = "", sort: order, examples } = options;
    const limit = examples === undefined ? (options.limit ?? 0) : callQueryLimits.maximumRows;
    const choice = {
      ...readPeriod(options, io.now()),
      name,
      version,
      comparison,
      text,
      order,
      limit,
      withPoints: false,
    };
    const found = await askForCalls((request) => node.client(UsageService).listCalls(request), choice, io.now());
    if (examples !== undefined) return showExamples(context, found, examples, order === "failures");
    const arrow = supportsUnicode(io.environment) ? "→" : "->";
    await printer.message(ListCallsResponseSchema, found, (layout) => callLines(found, layout, arrow));
    await printer.note(...callNotes(found), ...unreadNotes(found));
    if (printer.format !== "table" || found.rows.length === 0) return;
    const others = found.rowCount - found.rows.length;
    const more = others === 0 ? "" : `--limit shows up to ${countText(others, "more row")}. `;
    await printer.note(`${more}--examples 1 lists traces of the first row.`);
  },
});

function callLines(found: ListCallsResponse, layout: TableLayout, arrow: string): readonly string[] {
  const { rows, baseline } = found;
  const nameOf = createEndTexts(found);
  const isNarrow = (layout.width ?? Infinity) < WIDTH_OF_ALL_COLUMNS;
  const figures = callColumns(baseline !== undefined, arrow)
    .filter(({ title, rank }) => !isNarrow || (baseline === undefined ? !["Calls", "p90"].includes(title) : rank < 2))
    .map(({ title, text }): Column<CallRow> => ({ title: title.toUpperCase(), align: "right", value: text }));
  const columns: readonly Column<CallRow>[] = [
    { title: "#", align: "right", value: (row) => String(rows.indexOf(row) + 1) },
    ...figures,
    { title: "FROM", value: ({ caller }) => nameOf(caller) },
    { title: "TO", value: ({ callee }) => nameOf(callee) },
    { title: "CALL", value: operationText },
  ];
  return [printable(callsHeading(found)), ...(rows.length === 0 ? [NO_CALLS] : renderTable(rows, layout, columns))];
}

async function showExamples(
  { node, io, printer }: CommandContext,
  found: ListCallsResponse,
  number: number,
  onlyFailed: boolean,
): Promise<void> {
  const row =
    found.rows[number - 1] ??
    usageError(
      `the list has no row ${number}`,
      "Run the command without --examples, and give a number of its first column.",
    );
  const traces = await node.client(TelemetryService).searchTraces({
    attributes: attributesOfRow(row, found),
    startTime: found.period?.startTime,
    endTime: found.period?.endTime,
    onlyFailed,
    order: TraceOrder.SLOWEST,
    limit: EXAMPLES,
  });
  const nameOf = createEndTexts(found);
  await printer.message(SearchTracesResponseSchema, traces, (layout) => [
    printable(`From ${nameOf(row.caller)} to ${nameOf(row.callee)}: ${operationText(row)}`),
    ...listLines(traces, layout, io.now(), { isOfPeriod: true }),
  ]);
  if (printer.format !== "table") return;
  const [first] = traces.traces;
  await printer.note(
    first === undefined
      ? "Every call is counted, but only slow, failed and sampled requests keep a trace."
      : `\`blixard trace get ${first.traceId}\` shows the slowest.`,
  );
}
