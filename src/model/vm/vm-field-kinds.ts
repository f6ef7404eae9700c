/**
 * Kinds of fields for `vm-fields.ts`. A kind validates a value from a request: absent, zero and empty mean the default,
 * as in proto3. Other code uses `kind` to read and show a field in its own format.
 */
import { parseLabelTerm } from "./label-term.ts";
import { describe, hasControlCharacter, invalid } from "../names.ts";
import { formatDuration, formatSize, parseSize, type SizeSteps } from "#base/quantity.ts";

/** A new value of a field takes effect at one of these points. With "never", it needs a new VM. */
export type ChangeCost = "at-once" | "next-start" | "new-root-disk" | "never";

export interface FieldWords {
  /** Label in `vm get`. */
  readonly title: string;
  /**
   * Every field of a VM has it. "at-once" is only for limits, and for those that no node reads, because a node gets the
   * rest of the spec with the next operation.
   */
  readonly change?: ChangeCost;
  /** Description without the final period. */
  readonly summary: string;
  /** Description of the default, if it is not a fixed value. */
  readonly otherwise?: string;
  /** Name of the option in camelCase. Default: the property without its unit. */
  readonly option?: string;
  /** Key in a VM file in snake_case. Default: the property without its unit. */
  readonly fileKey?: string;
  /** Placeholder for the value in the option's help. */
  readonly placeholder?: string;
  /** Short option, one letter. */
  readonly short?: string;
  /** A secret text of a kind has the option `--NAME-file FILE`, because others can read a command line. */
  readonly isFromFile?: boolean;
  /** In a file, a list of one word needs no brackets. */
  readonly mayBeSingle?: boolean;
  /** The text has many lines that people do not read. Its file is sent as it is, and tables leave it out. */
  readonly isPem?: boolean;
}

interface FieldKind<Kind extends string, Value> extends FieldWords {
  readonly kind: Kind;
  readonly default: Value;
  /** @throws BlixardError INVALID_ARGUMENT with `path` */
  parse(value: unknown, path: string): Value;
}

interface Limits {
  readonly minimum: number;
  readonly maximum: number;
}

export type IntegerField = FieldKind<"integer", number> & Limits;
export type SizeField = FieldKind<"size", number> & SizeLimits;
export type DurationField = FieldKind<"duration", number> & Limits & Removable;

interface Removable {
  /** Zero means "none", so an update can remove it. Otherwise, a request with zero is refused. */
  readonly isRemovable?: boolean;
}
export type TextField = FieldKind<"text", string> & { readonly maximumLength: number };
export type ChoiceField<Word extends string = string, Value = Word | undefined> = FieldKind<"choice", Value> & {
  readonly choices: readonly Word[];
};
/** With `undefined` as its default, it has three values: yes, no, and not set. */
export type FlagField<Value = boolean | undefined> = FieldKind<"flag", Value>;

/** Conditions on labels. */
export type TermsField = FieldKind<"terms", readonly string[]>;

export const MAXIMUM_TERMS = 16;

export function termsField(options: FieldWords): TermsField {
  return {
    ...options,
    kind: "terms",
    default: [],
    parse(value, path) {
      if (value === undefined) return [];
      if (!Array.isArray(value)) throw invalid(path, `${describe(value)} is not a list`, "Give a list of conditions.");
      if (value.length > MAXIMUM_TERMS) {
        throw invalid(path, `${value.length} conditions are too many`, `Use at most ${MAXIMUM_TERMS}.`);
      }
      return value.map((term: unknown, index) => {
        if (typeof term === "string" && parseLabelTerm(term) !== undefined) return term;
        throw invalid(
          `${path}[${index}]`,
          `${describe(term)} is not a condition on labels`,
          "Write key=value, key!=value, key (has it) or !key (does not).",
        );
      });
    },
  };
}

export type WordsField = FieldKind<"words", readonly string[]>;

export const MAXIMUM_WORDS = 256;
/** The programs of a VM share them, and often each has a copy of the same file. */
export const MAXIMUM_VARIABLES = 512;
export const MAXIMUM_WORDS_LENGTH = 65_536;

interface WordsOptions extends FieldWords {
  readonly pattern: RegExp;
  readonly maximumCount?: number;
  /** Description of a valid word, for the hint. */
  readonly expectation: string;
}

/** Errors do not contain the words, because they may be secret. */
export function wordsField(options: WordsOptions): WordsField {
  return {
    ...options,
    kind: "words",
    default: [],
    parse(value, path) {
      if (value === undefined) return [];
      if (!Array.isArray(value)) throw invalid(path, `${describe(value)} is not a list`, "Give a list of texts.");
      const { maximumCount = MAXIMUM_WORDS } = options;
      if (value.length > maximumCount) {
        throw invalid(path, `${value.length} items are too many`, `Use at most ${maximumCount}.`);
      }
      const words = value.map((word: unknown, index) => {
        if (typeof word === "string" && word.isWellFormed() && options.pattern.test(word)) return word;
        throw invalid(`${path}[${index}]`, "this text cannot be used", `Write ${options.expectation}.`);
      });
      const length = words.reduce((sum, word) => sum + word.length, 0);
      if (length <= MAXIMUM_WORDS_LENGTH) return words;
      throw invalid(path, `${length} characters are too many`, `Use at most ${MAXIMUM_WORDS_LENGTH} together.`);
    },
  };
}

export function integerField(options: FieldWords & Limits & { readonly default: number }): IntegerField {
  const { minimum, maximum } = options;
  return {
    ...options,
    kind: "integer",
    parse(value, path) {
      if (value === undefined || value === 0) return options.default;
      if (typeof value === "number" && Number.isInteger(value) && value >= minimum && value <= maximum) return value;
      throw invalid(path, `${describe(value)} is out of range`, `Use a whole number from ${minimum} to ${maximum}.`);
    },
  };
}

export interface SizeLimits extends Limits, SizeSteps {
  readonly multipleOf: number;
}

export function sizeField(options: FieldWords & SizeLimits & { readonly default: number }): SizeField {
  return {
    ...options,
    kind: "size",
    parse: (value, path) =>
      value === undefined || value === 0 || value === 0n ? options.default : parseSizeWithin(value, options, path),
  };
}

/** @throws BlixardError INVALID_ARGUMENT */
export function parseSizeWithin(value: unknown, { minimum, maximum, multipleOf }: SizeLimits, path: string): number {
  const bytes = typeof value === "bigint" ? Number(value) : value;
  if (typeof bytes === "number" && bytes >= minimum && bytes <= maximum && bytes % multipleOf === 0) return bytes;
  throw invalid(
    path,
    `${describe(value)} is not a usable size in bytes`,
    `Use a multiple of ${formatSize(multipleOf)} from ${formatSize(minimum)} to ${formatSize(maximum)}.`,
  );
}

/** 0 if the user has not chosen one. `otherwise` says what applies then. */
export function durationField(
  options: FieldWords & Limits & Removable & { readonly otherwise: string },
): DurationField {
  const { minimum, maximum } = options;
  return {
    ...options,
    kind: "duration",
    default: 0,
    parse(value, path) {
      if (value === undefined || value === 0) return 0;
      if (typeof value === "number" && value >= minimum && value <= maximum) return Math.round(value);
      throw invalid(
        path,
        `${describe(value)} ms is out of range`,
        `Use ${formatDuration(minimum)} to ${formatDuration(maximum)}.`,
      );
    },
  };
}

/** An upper limit. Undefined: there is none. In a request, 0 says so, and thereby removes the limit in an update. */
export type LimitField = FieldKind<"limit", number | undefined> & LimitOptions;

interface LimitOptions extends Limits {
  /** Only CPUs have fractions. */
  readonly unit: "cpus" | "operations" | "bytes";
}

export function limitField(options: FieldWords & LimitOptions): LimitField {
  return {
    ...options,
    kind: "limit",
    otherwise: "none",
    default: undefined,
    parse(value, path) {
      const limit = typeof value === "bigint" ? Number(value) : value;
      if (limit === undefined || limit === 0) return undefined;
      if (typeof limit === "number" && isWithin(options, limit)) return limit;
      throw invalid(path, `${describe(value)} is out of range`, `Use ${limitRange(options)}, or 0 for no limit.`);
    },
  };
}

function isWithin({ unit, minimum, maximum }: LimitOptions, limit: number): boolean {
  return limit >= minimum && limit <= maximum && (unit === "cpus" || Number.isInteger(limit));
}

/** Reads `1.5`, `50MiB` or `none`, which is 0. Undefined: the text is not a valid limit of this field. */
export function parseLimit(field: LimitOptions, text: string): number | undefined {
  if (text === "none") return 0;
  const plain = /^\d+(\.\d+)?$/.test(text) ? Number(text) : undefined;
  const limit = plain ?? (field.unit === "bytes" ? parseSize(text, { isRate: true }) : undefined);
  return limit === 0 || (limit !== undefined && isWithin(field, limit)) ? limit : undefined;
}

/** Exact form that `parseLimit` accepts. */
export function formatLimit({ unit }: Pick<LimitOptions, "unit">, limit: number): string {
  if (limit === 0) return "none";
  return unit === "bytes" ? `${formatSize(limit)}/s` : String(limit);
}

export function limitRange(field: LimitOptions): string {
  return `${formatLimit(field, field.minimum)} to ${formatLimit(field, field.maximum)}`;
}

interface TextOptions extends FieldWords {
  readonly maximumLength: number;
  /** Default: any text without control characters. */
  readonly pattern?: RegExp;
  /** The text may have line breaks and tabs. */
  readonly isScript?: boolean;
  /** Errors do not quote the text, because it may contain a password. */
  readonly isPrivate?: boolean;
  /** Description of a valid text, for the hint. */
  readonly expectation: string;
}

export function textField(options: TextOptions): TextField {
  const { maximumLength, pattern, expectation, isScript = false, isPrivate = false } = options;
  return {
    ...options,
    kind: "text",
    default: "",
    parse(value, path) {
      if (value === undefined || value === "") return "";
      const fits =
        typeof value === "string" &&
        value.length <= maximumLength &&
        !hasControlCharacter(isScript ? value.replaceAll(/[\n\t]/g, "") : value);
      if (fits && (pattern === undefined || pattern.test(value))) return value;
      throw invalid(
        path,
        `${isPrivate ? "this text" : describe(value)} cannot be used`,
        `Use ${expectation}, at most ${maximumLength} characters.`,
      );
    },
  };
}

export function choiceField<const Word extends string, const Value extends Word | undefined>(
  options: FieldWords & { readonly choices: readonly Word[]; readonly default: Value },
): ChoiceField<Word, Word | Value> {
  return {
    ...options,
    kind: "choice",
    parse: (value, path) => parseChoice(value, options.choices, path) ?? options.default,
  };
}

/** @throws BlixardError INVALID_ARGUMENT */
export function parseChoice<Word extends string>(
  value: unknown,
  choices: readonly Word[],
  path: string,
): Word | undefined {
  if (value === undefined || value === "") return undefined;
  const choice = choices.find((candidate) => candidate === value);
  if (choice !== undefined) return choice;
  throw invalid(path, `${describe(value)} is unknown`, `Use ${choices.map((text) => `"${text}"`).join(" or ")}.`);
}

export function flagField<const Value extends boolean | undefined>(
  options: FieldWords & { readonly default: Value },
): FlagField<boolean | Value> {
  return {
    ...options,
    kind: "flag",
    parse(value, path) {
      if (value === undefined) return options.default;
      if (typeof value === "boolean") return value;
      throw invalid(path, `${describe(value)} is neither true nor false`, "Use true or false.");
    },
  };
}

/** It is on or absent, so its option takes no value. "No" is a choice in an update, but the same setting as none. */
export function switchField(options: FieldWords): FlagField & { readonly isSwitch: true } {
  const field = flagField({ ...options, otherwise: "no", default: undefined });
  return { ...field, isSwitch: true, parse: (value, path) => field.parse(value, path) || undefined };
}

/** Description and default of the field, as one sentence. */
export function describeField(field: DescribedField): string {
  const otherwise = defaultText(field);
  return `${field.summary}${otherwise === "" ? "" : ` (default: ${otherwise})`}.`;
}

type DescribedField = Pick<FieldWords, "summary" | "otherwise"> & {
  readonly kind?: string;
  readonly default?: unknown;
};

export function defaultText({ kind, otherwise, default: value }: DescribedField): string {
  if (otherwise !== undefined) return otherwise;
  if (typeof value === "string") return value;
  if (typeof value !== "number") return "";
  return kind === "size" ? formatSize(value) : String(value);
}
