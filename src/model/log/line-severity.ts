/** Finds the level that a line of a program's output declares. Words in its message do not change that. Pure. */
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { logSeverities } from "./log-query.ts";

const wordsOfSeverity: Readonly<Record<(typeof logSeverities)[number], string>> = {
  trace: "trace trac trce trc verbose vrb finer finest",
  debug: "debug debu dbug dbg fine",
  info: "info inf information notice note log system",
  warn: "warn warning wrn",
  error: "error erro err eror fail severe",
  fatal: "fatal fata ftl critical crit panic pani pnc dpanic alert emerg emergency",
};
const severities = new Map(
  logSeverities.flatMap((severity) => wordsOfSeverity[severity].split(" ").map((word) => [word, severity] as const)),
);

/** klog and MongoDB write a letter, and Redis writes a sign. */
const severityOfSign: Readonly<Record<string, string>> = {
  D: "debug",
  I: "info",
  W: "warn",
  E: "error",
  F: "fatal",
  ".": "debug",
  "-": "debug",
  "*": "info",
  "#": "warn",
};
const SIGN = /^(?:([IWEF])\d{4} \d\d:\d\d:\d\d\.|\d+:[MSCX] \d\d \w{3} (?:\d{4} )?[\d:.]{12} ([.*#-]) )/;

const jsonObject = z.record(z.string(), z.unknown());
/** These are the keys of levels in JSON, in lower case. A word in one of them counts before a number. */
const LEVEL_KEYS =
  "level severity levelname level_name lvl loglevel log.level @l @level severitytext severity_text error_severity".split(
    " ",
  );
/** pino and bunyan count from 10 for trace to 60 for fatal. */
const NUMBERS_PER_LEVEL = 10;

/** Later in a line, such a word is more likely a part of the message. */
const LEVEL_COLUMNS = 80;
const QUOTED = /(\b(?:level|lvl|severity)=)?"((?:[^"\\]|\\.)*)(?:"|\\?$)/gi;
/** The name of a thread can push the level far to the right. */
const LONG_NAME = /\[[^[\]\s]{24,}\]/g;
/** This is a field of logfmt. In a URL, `level=` follows another character. */
const FIELD = /(?<=^|\s)(?:level|lvl|severity)(?:=|: )(\w+)/gi;
/** A long line is split, and its first part is not valid JSON. */
const FIELD_OF_CUT_JSON = /^\{[^{]*?"(?:level|severity)": ?"?(\w+)/;
/** The first group of each form is the word. Loggers add a number to some: `DEBUG1`, `ERRO[0003]`. */
const HEADER_FORMS: readonly RegExp[] = [
  // nginx, MySQL, Envoy, Apache: `[error]`, `[Warning]`, `[core:error]`
  /\[(?:\w*:)?([a-z]+)\d? *\]/gi,
  // Python, log4j, Rails, Serilog, slog, Laravel: `ERROR`, `[10:00:00 ERR]`, `app.ERROR:`
  /(?<=^|[\s[(|<\]]|\w\.(?=[A-Z]+: ))(?!(?:LOG|NOTE|FINE|SYSTEM|FAIL|ALERT)\b(?!:))([A-Z]{3,9})\d?(?=$|[\s[\]):|>,!/])/g,
  // Go, .NET, winston, PHP, npm: `panic:`, `fail:`, `PHP Fatal error:`, `npm warn`
  /^(?:PHP |npm )?([a-z]+)(?:(?: error)?:|(?<=^npm \w+) )/gi,
  // zap and others write it in lower case after the time.
  /^[^a-z]*\d:\d\d[\d:.,+Z\]-]*\s+([a-z]+)[\s:]/g,
];
/** PostgreSQL continues a message in such lines, which quote what users have sent. */
const CONTINUATION = /\b(?:DETAIL|HINT|STATEMENT|CONTEXT|QUERY): {2}.*/;

/** Returns the severity that a word such as "WARNING" means, or an empty text. */
export function severityOfWord(word: string): string {
  return severities.get(word.toLowerCase()) ?? "";
}

/** Returns an empty text if the line has no level. */
export function severityOfLine(line: string): string {
  const [, letter, sign] = SIGN.exec(line) ?? [];
  const signed = severityOfSign[letter ?? sign ?? ""];
  if (signed !== undefined) return signed;
  const start = line.search(/\{\s*"/);
  const fields = start < 0 ? undefined : matchJson(jsonObject, line.slice(start));
  if (fields !== undefined) return severityOfText(line.slice(0, start)) || severityOfFields(fields);
  const level = FIELD_OF_CUT_JSON.exec(line)?.[1];
  return level === undefined ? severityOfText(line) : severityOfWord(level) || severityOfNumber(Number(level));
}

function severityOfFields(fields: Readonly<Record<string, unknown>>): string {
  const nested = jsonObject.safeParse(fields["log"]).data?.["level"];
  const values = new Map(Object.entries(fields).map(([key, value]) => [key.toLowerCase(), value]));
  const levels = [...LEVEL_KEYS.map((key) => values.get(key)), nested];
  // slog writes levels between its own as `ERROR+2`.
  const words = levels.map((level) =>
    typeof level === "string" ? severityOfWord(level.replace(/[+-]?\d+$/, "")) : "",
  );
  const letter = typeof fields["s"] === "string" && "c" in fields ? severityOfSign[fields["s"].charAt(0)] : undefined;
  return words.find((word) => word !== "") ?? letter ?? severityOfNumber(values.get("level"));
}

function severityOfNumber(level: unknown): string {
  return typeof level === "number" ? (logSeverities[Math.floor(level / NUMBERS_PER_LEVEL) - 1] ?? "") : "";
}

/** The level comes before the message, so the first one counts. */
function severityOfText(line: string): string {
  const text = line
    .replace(CONTINUATION, "")
    .replaceAll(QUOTED, (_whole, key: string | undefined, value: string) => (key === undefined ? '""' : key + value))
    .replaceAll(LONG_NAME, "[]");
  const header = text.slice(0, LEVEL_COLUMNS);
  const matches = [...text.matchAll(FIELD), ...HEADER_FORMS.flatMap((form) => [...header.matchAll(form)])];
  const found = matches
    .toSorted((left, right) => left.index - right.index)
    .map(([, word = ""]) => severityOfWord(word));
  return found.find((severity) => severity !== "") ?? "";
}
