/**
 * Tables for terminals. Columns are as wide as their content. If space is short, sentences and lists are truncated, but
 * never a single word: names, IDs, numbers and addresses are useless without their end. If these need more space, each
 * row continues on the terminal's next line.
 */
import type { Property } from "#view/property.ts";
import { plainStyle, type Style, type StyleName } from "./style.ts";
import { displayWidth, fit, printable } from "./text.ts";

export interface Column<Row> {
  readonly title: string;
  readonly align?: "left" | "right";
  value(row: Row): string;
  style?(row: Row): StyleName | undefined;
}

export interface TableLayout {
  /** Undefined: unlimited, for files and pipes. */
  readonly width: number | undefined;
  readonly style?: Style;
}

const GAP = "  ";
/** Sentences and lists are never truncated to less than this. */
const LEAST_TEXT_WIDTH = 20;

/** Puts the project first, for lists of all projects. */
export function withProjectColumn<T extends { readonly project: string }>(
  columns: readonly Column<T>[],
  allProjects: boolean,
): readonly Column<T>[] {
  return allProjects ? [{ title: "PROJECT", value: ({ project }) => project }, ...columns] : columns;
}

/** Lines without newlines. The first is the header. Columns that are empty in every row are omitted. */
export function renderTable<Row>(rows: readonly Row[], layout: TableLayout, columns: readonly Column<Row>[]): string[] {
  const style = layout.style ?? plainStyle;
  const shown = columns
    .map((column) => ({ column, cells: rows.map((row) => printable(column.value(row))) }))
    .filter(({ cells }, index) => index === 0 || cells.some((cell) => cell !== ""));
  const widths = fitWidths(
    shown.map(({ column: { title }, cells }) => ({
      natural: widest([title, ...cells], displayWidth),
      least: widest([title, ...cells], leastWidth),
    })),
    layout.width,
  );
  const fitted = shown.map((entry, index) => ({ ...entry, width: widths[index] ?? 0 }));
  const titles = fitted.map(({ column, width }) => fit(column.title, width, column.align));
  const lines = rows.map((row, rowIndex) => {
    const texts = fitted.map(({ column, cells, width }) => {
      const text = fit(cells[rowIndex] ?? "", width, column.align);
      const name = column.style?.(row);
      return name === undefined ? text : style(name, text);
    });
    return texts.join(GAP).trimEnd();
  });
  return [style("bold", titles.join(GAP).trimEnd()), ...lines];
}

/** `Math.max(...)` would fail with more than a hundred thousand rows. */
function widest(cells: readonly string[], widthOf: (cell: string) => number): number {
  return cells.reduce((most, cell) => Math.max(most, widthOf(cell)), 0);
}

function leastWidth(cell: string): number {
  const width = displayWidth(cell);
  return cell.includes(" ") ? Math.min(width, LEAST_TEXT_WIDTH) : width;
}

interface ColumnWidth {
  readonly natural: number;
  readonly least: number;
}

/** Shrinks the widest texts until the row fits into as few lines of the terminal as possible. */
function fitWidths(columns: readonly ColumnWidth[], terminalWidth: number | undefined): number[] {
  const widths = columns.map(({ natural }) => natural);
  if (terminalWidth === undefined) return widths;
  const rowWidth = (cells: readonly number[]): number =>
    cells.reduce((sum, width) => sum + width, GAP.length * Math.max(0, cells.length - 1));
  const lines = Math.max(1, Math.ceil(rowWidth(columns.map(({ least }) => least)) / terminalWidth));
  for (let excess = rowWidth(widths) - lines * terminalWidth; excess > 0; excess--) {
    const shrinkable = widths.map((width, index) => (width > (columns[index]?.least ?? 0) ? width : 0));
    const longest = Math.max(...shrinkable);
    widths[shrinkable.lastIndexOf(longest)] = longest - 1;
  }
  return widths;
}

/** Renders a table that follows other output, after an empty line. Without rows, it is left out. */
export function tableBelow<Row>(rows: readonly Row[], layout: TableLayout, columns: readonly Column<Row>[]): string[] {
  return rows.length === 0 ? [] : ["", ...renderTable(rows, layout, columns)];
}

/** `name  value` lines for one object with many properties. Empty values are omitted. */
export function renderProperties(properties: readonly Property[], layout: TableLayout): string[] {
  const style = layout.style ?? plainStyle;
  const present = properties.filter(([, value]) => value !== "");
  const width = Math.max(0, ...present.map(([name]) => displayWidth(name)));
  return present.map(([name, value]) => `${style("bold", fit(name, width))}${GAP}${printable(value)}`);
}
