/** The parts of docs/reference/limits.md. A figure can only come from a value of the code, so the page cannot drift. */
import { approximateSize } from "#base/quantity.ts";
import { createShares } from "#base/shares.ts";
import { configSchema, flattenKeys } from "#config/schema.ts";

export interface Table {
  readonly title: string;
  readonly introduction?: string;
  readonly columns: readonly string[];
  readonly rows: readonly (readonly Cell[])[];
}

/** A text has no figure. A number is a count. */
export type Cell = string | number | Figures;

export interface Figures {
  readonly text: string;
}

/** A digit that is no part of a name, such as IPv6 or HTTP/2. */
const TYPED_FIGURE = /(?<![\w/])\d/;

/** @throws Error if the cell has a figure that somebody has typed */
export function textOf(cell: Cell): string {
  if (typeof cell === "number") return cell.toLocaleString("en-US");
  if (typeof cell !== "string") return cell.text;
  if (!TYPED_FIGURE.test(cell)) return cell;
  throw new Error(`"${cell}" has a figure. Export its constant, and put that into the text.`);
}

export function figures(texts: TemplateStringsArray, ...values: readonly Cell[]): Figures {
  return { text: texts.map((text, index) => textOf(text) + textOf(values[index] ?? "")).join("") };
}

export function size(bytes: number): Figures {
  return { text: approximateSize(bytes) };
}

const UNITS_MS = { day: 86_400_000, hour: 3_600_000, minute: 60_000, second: 1_000 } as const;

export function duration(durationMs: number): Figures {
  const [unit, unitMs] = Object.entries(UNITS_MS).find(([, each]) => durationMs % each === 0) ?? ["millisecond", 1];
  return figures`${durationMs / unitMs} ${unit}${durationMs === unitMs ? "" : "s"}`;
}

/** Returns the default of a key of the configuration. The daemon passes it on in place of a part's own default. */
export function defaultOf(path: string): number {
  const found = flattenKeys(configSchema).find((each) => each.path === path)?.key.default;
  if (found?.kind === "value" && typeof found.value === "number") return found.value;
  throw new Error(`${path} is not a key of the configuration with a fixed number as its default.`);
}

/** Returns the default of a key, and names the key. */
export function setting(path: string, format: (value: number) => Cell = (value) => value): Figures {
  return figures`${format(defaultOf(path))} (\`${path}\`)`;
}

/** Returns the most slots that these holders get. */
export function shareOfSlots(total: number, holdersOf: (count: number) => readonly string[] = () => ["one"]): number {
  const shares = createShares(total);
  let count = 0;
  while (shares.take(...holdersOf(count)) !== undefined) count++;
  return count;
}
