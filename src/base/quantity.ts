/** Converts durations (`1m30s`, `250ms`) and sizes (`256MiB`, `10GB`) to and from numbers. */

const DURATION_UNITS_MS: Readonly<Record<string, number>> = {
  ...{ ms: 1, s: 1_000, m: 60_000, h: 3_600_000 },
  ...{ d: 86_400_000, w: 604_800_000 },
};
const DURATION_PART =
  /(\d+(?:\.\d+)?|\.\d+)\s*(?:(ms(?:ecs?)?|millis(?:econds?)?)|(s(?:ec(?:ond)?s?)?|m(?:in(?:ute)?s?)?|h(?:(?:ou)?rs?)?|d(?:ays?)?|w(?:eeks?)?))/g;
const DURATION = new RegExp(`^${DURATION_PART.source}(?:,?\\s+${DURATION_PART.source}|${DURATION_PART.source})*$`);
const MAXIMUM_LENGTH = 64;

/** Milliseconds, rounded. Undefined if the text is not a duration. A unit is required, except for `0`. */
export function parseDuration(given: string): number | undefined {
  // `1M` is a month in many programs.
  if (given.length > MAXIMUM_LENGTH || /M(?![A-Za-z])/.test(given)) return undefined;
  const text = given.trim().toLowerCase();
  if (text === "0") return 0;
  if (!DURATION.test(text)) return undefined;
  let totalMs = 0;
  for (const [, amount = "", , unit] of text.matchAll(DURATION_PART))
    totalMs += Number(amount) * (DURATION_UNITS_MS[unit?.charAt(0) ?? "ms"] ?? 0);
  return Number.isSafeInteger(Math.round(totalMs)) ? Math.round(totalMs) : undefined;
}

/** Shortest exact form that `parseDuration` accepts: `90000` becomes `1m30s`. */
export function formatDuration(durationMs: number): string {
  if (durationMs <= 0) return "0s";
  let rest = Math.round(durationMs);
  let text = "";
  for (const unit of ["d", "h", "m", "s", "ms"]) {
    const unitMs = DURATION_UNITS_MS[unit] ?? 1;
    const amount = Math.floor(rest / unitMs);
    if (amount > 0) text += `${amount}${unit}`;
    rest -= amount * unitMs;
  }
  return text === "" ? "0s" : text;
}

const SIZE = /^(?=\.?\d)(\d*)(?:\.(\d+))?\s*(?:b|([kmgt])(i?b?))?$/;
const SIZE_PREFIXES = "kmgt";

/** Says what becomes of a size that is not a whole number of steps. */
export interface SizeSteps {
  /** Size of a step in bytes (default: 1). */
  readonly multipleOf?: number;
  /** `512MB` then means 512 MiB, as in Docker. */
  readonly isMemory?: boolean;
  /** It may end with `/s`. */
  readonly isRate?: boolean;
}

/**
 * Bytes. Undefined if the text is not a size. `M`, `Mi` and `MiB` mean 2^20, and `MB` means 10^6. A size that is a whole
 * number of steps is exact, and others are rounded up.
 */
export function parseSize(given: string, steps: SizeSteps = {}): number | undefined {
  const { multipleOf = 1, isMemory = false, isRate = false } = steps;
  const text = (isRate ? given.replace(/\/s$/, "") : given).trim().toLowerCase();
  const match = text.length > MAXIMUM_LENGTH ? null : SIZE.exec(withShortUnit(text));
  if (match === null) return undefined;
  const [, whole = "", fraction = "", prefix, suffix] = match;
  const power = prefix === undefined ? 0n : BigInt(SIZE_PREFIXES.indexOf(prefix) + 1);
  // All three are multiplied by 10 for each decimal place, because 1.1 has no exact binary form.
  const step = BigInt(multipleOf) * 10n ** BigInt(fraction.length);
  const binary = BigInt(whole + fraction) * 1024n ** power;
  const exact = suffix === "b" ? BigInt(whole + fraction) * 1000n ** power : binary;
  const wanted = isMemory && exact % step !== 0n ? binary : exact;
  // In `1.5` or `--size 10`, the unit was forgotten. Rounding would hide that from the check of the range.
  if (prefix === undefined && /[1-9]/.test(fraction)) return undefined;
  if (prefix === undefined && wanted < step) return Number(whole);
  const bytes = Number((wanted + step - 1n) / step) * multipleOf;
  return Number.isSafeInteger(bytes) ? bytes : undefined;
}

/** `2 gigabytes` and `2 gbyte` become `2 gb`, and `2 gibibytes` becomes `2 gib`. */
function withShortUnit(text: string): string {
  return text
    .replace(/bytes?$/, "b")
    .replace(/(kilo|mega|giga|tera)b$/, (_whole, prefix: string) => `${prefix.charAt(0)}b`)
    .replace(/(kibi|mebi|gibi|tebi)b$/, (_whole, prefix: string) => `${prefix.charAt(0)}ib`);
}

const BINARY_UNITS = ["B", "KiB", "MiB", "GiB", "TiB"] as const;

/** Exact form that `parseSize` accepts, with the largest binary unit that divides it. */
export function formatSize(bytes: number): string {
  let amount = bytes;
  let unit = 0;
  while (amount !== 0 && amount % 1024 === 0 && unit < BINARY_UNITS.length - 1) {
    amount /= 1024;
    unit++;
  }
  return `${amount}${BINARY_UNITS[unit] ?? "B"}`;
}

/** Formats a size for humans, with at most three digits: `1.4 GiB`. */
export function approximateSize(bytes: number | bigint): string {
  let amount = Number(bytes);
  let unit = 0;
  while (amount >= 1000 && unit < BINARY_UNITS.length - 1) {
    amount /= 1024;
    unit++;
  }
  const digits = unit === 0 || amount >= 100 ? 0 : amount >= 10 ? 1 : 2;
  return `${Number(amount.toFixed(digits))} ${BINARY_UNITS[unit] ?? "B"}`;
}

/** `100,000`. The first `toLocaleString` of a process takes 25 ms, which is a tenth of a short command. */
export function formatCount(count: number): string {
  return String(count).replaceAll(/\B(?=(\d{3})+$)/g, ",");
}
