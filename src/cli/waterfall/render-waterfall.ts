/**
 * Renders a trace as a waterfall: a tree with bars on a common time axis, scaled to the width. Pure. It works without
 * colours: failed spans have a mark and their message.
 *
 *   SPAN                      SERVICE      DURATION
 *   blixard vm create         blixard-cli     2.31s  ██████████████████
 *   └─ VmService/CreateVm     blixard        12.1ms  █
 *
 * In a trace of calls, the service stands before each name instead.
 */
import { doubtMark } from "#view/call-spans.ts";
import { orderSpans, type TreeRow, type WaterfallSpan } from "#view/span-tree.ts";
import { type Axis, durationText, shortName, timeAxis } from "#view/trace-texts.ts";
import { plainStyle, type Style } from "../output/style.ts";
import { displayWidth, fit, printable, truncate } from "../output/text.ts";

export interface WaterfallOptions {
  readonly width: number;
  readonly style?: Style;
  /** Use box-drawing characters; otherwise ASCII. */
  readonly unicode?: boolean;
}

type Characters = typeof UNICODE;

const UNICODE = {
  branch: "├─ ",
  last: "└─ ",
  pass: "│  ",
  gap: "   ",
  orphan: "┄ ",
  bar: "█",
  instant: "▏",
  failed: "✗",
};
const ASCII: Characters = {
  branch: "|- ",
  last: "`- ",
  pass: "|  ",
  gap: "   ",
  orphan: "~ ",
  bar: "#",
  instant: "|",
  failed: "x",
};

const MAXIMUM_SHOWN_DEPTH = 16;
const LONGEST_PARTY = 24;
const DURATION_WIDTH = 8;
const LEAST_BAR_WIDTH = 10;
const GAP = "  ";

/** Lines without newlines, at most `width` columns wide (at least 20). */
export function renderWaterfall(spans: readonly WaterfallSpan[], options: WaterfallOptions): readonly string[] {
  const rows = withLeads(orderSpans(spans));
  if (rows.length === 0) return [];
  const characters = options.unicode === false ? ASCII : UNICODE;
  const style = options.style ?? plainStyle;
  const axis = timeAxis(spans);
  const layout = chooseLayout(rows, characters, Math.max(20, options.width));
  const header = [
    fit("SPAN", layout.name),
    ...(layout.service === 0 ? [] : [fit("SERVICE", layout.service)]),
    fit("DURATION", DURATION_WIDTH, "right"),
  ];
  return [
    style("bold", header.join(GAP).trimEnd()),
    ...rows.flatMap((row) => [
      spanLine(row, layout, axis, characters, style),
      ...noteLines(row, layout, characters, style),
    ]),
  ];
}

interface Row extends TreeRow {
  /** It has the doubt and the party. Those of siblings have the same width, so that their names line up. */
  readonly lead: string;
}

function withLeads(rows: readonly TreeRow[]): readonly Row[] {
  const leadOf = ({ span }: TreeRow): string => doubtMark(span) + truncate(printable(span.party ?? ""), LONGEST_PARTY);
  const widths = new Map<string, number>();
  for (const row of rows) {
    const { parentSpanId } = row.span;
    widths.set(parentSpanId, Math.max(widths.get(parentSpanId) ?? 0, displayWidth(leadOf(row))));
  }
  return rows.map((row) => ({
    ...row,
    lead: leadOf(row) && fit(leadOf(row), widths.get(row.span.parentSpanId) ?? 0) + GAP,
  }));
}

interface Layout {
  readonly width: number;
  readonly name: number;
  /** 0: hidden. */
  readonly service: number;
  readonly bar: number;
}

/** Names get up to half of the width, bars the rest. If space is short, the service's name is omitted first. */
function chooseLayout(rows: readonly Row[], characters: Characters, width: number): Layout {
  const naturalName = Math.max(4, ...rows.map((row) => displayWidth(labelOf(row, characters))));
  const services = new Set(rows.map(({ span }) => span.service));
  const isOfCalls = rows.some(({ lead }) => lead !== "");
  const naturalService =
    services.size < 2 || width < 60 || isOfCalls
      ? 0
      : Math.min(16, Math.max(7, ...[...services].map((name) => displayWidth(printable(name)))));
  const serviceColumns = naturalService === 0 ? 0 : naturalService + GAP.length;
  const fixed = serviceColumns + DURATION_WIDTH + GAP.length;
  const room = width - fixed;
  // A statement says more than a long bar.
  const forBars = isOfCalls ? LEAST_BAR_WIDTH + GAP.length : 3 * LEAST_BAR_WIDTH;
  const name = Math.max(4, Math.min(naturalName, Math.max(Math.floor(width / 2), room - forBars), room));
  const bar = room - name - GAP.length;
  return { width, name, service: naturalService, bar: bar < LEAST_BAR_WIDTH ? 0 : bar };
}

function spanLine(row: Row, layout: Layout, axis: Axis, characters: Characters, style: Style): string {
  const { span } = row;
  const duration = fit(durationText(span), DURATION_WIDTH, "right");
  const name = fit(labelOf(row, characters), layout.name);
  const cells = [
    span.error ? style("red", name) : name,
    ...(layout.service === 0 ? [] : [style("dim", fit(printable(span.service), layout.service))]),
    duration,
    ...(layout.bar === 0 ? [] : [style(span.error ? "red" : "cyan", barOf(span, layout.bar, axis, characters))]),
  ];
  return cells.join(GAP).trimEnd();
}

function labelOf({ span, continues, orphan, lead }: Row, characters: Characters): string {
  const mark = span.error ? `${characters.failed} ` : "";
  return `${guidesOf(continues, characters)}${orphan ? characters.orphan : ""}${lead}${mark}${printable(shortName(span.name))}`;
}

function guidesOf(continues: readonly boolean[], { branch, last, pass, gap }: Characters): string {
  if (continues.length === 0) return "";
  const above = continues.slice(-MAXIMUM_SHOWN_DEPTH, -1).map((more) => (more ? pass : gap));
  return `${above.join("")}${continues.at(-1) ? branch : last}`;
}

function barOf(span: WaterfallSpan, width: number, axis: Axis, { bar, instant }: Characters): string {
  const position = (time: bigint): number => (Number(time - axis.startTimeUnixNano) / axis.lengthNano) * width;
  const start = Math.min(width - 1, Math.max(0, Math.floor(position(span.startTimeUnixNano))));
  const exactEnd = position(span.endTimeUnixNano);
  const cells = Math.min(width, Math.round(exactEnd)) - start;
  return `${" ".repeat(start)}${cells < 1 ? instant : bar.repeat(cells)}`;
}

/** Error message and notes, below the span. */
function noteLines(row: Row, layout: Layout, { pass, gap }: Characters, style: Style): readonly string[] {
  const { span, continues, hasChildren, lead } = row;
  const levels = [...continues.slice(-MAXIMUM_SHOWN_DEPTH), hasChildren].map((more) => (more ? pass : gap));
  const belowName = " ".repeat(Math.max(0, displayWidth(lead) - gap.length));
  const indent = truncate(levels.join("") + belowName, Math.floor(layout.width / 2));
  const room = layout.width - displayWidth(indent);
  const message =
    span.error && span.statusMessage !== "" ? [style("red", truncate(printable(span.statusMessage), room))] : [];
  return [...message, ...span.notes.map((note) => style("dim", truncate(printable(note), room)))].map(
    (text) => `${indent}${text}`,
  );
}
