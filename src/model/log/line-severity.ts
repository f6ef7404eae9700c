/** Finds the level that a line of a program's output declares. Words in its message do not change that. Pure. */
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { logSeverities } from "./log-query.ts";

const wordsOfSeverity: Readonly<Record<(typeof logSeverities)[number], string>> = {
  trace: "trace trac trce trc verbose vrb finer finest",
  debug: "debug debu dbug dbg fine",
  info: "info inf information notice note log system success",
  warn: "warn warning wrn",
  error: "error erro err eror fail severe",
  fatal: "fatal fata ftl critical crit panic pani pnc dpanic alert emerg emergency",
};
const severities = new Map(
  logSeverities.flatMap((severity) => wordsOfSeverity[severity].split(" ").map((word) => [word, severity] as const)),
);

/** klog, Tornado, Gitea, Telegraf and MongoDB write a letter, and Redis writes a sign. */
const severityOfSign: Readonly<Record<string, string>> = {
  D: "debug",
  I: "info",
  W: "warn",
  E: "error",
  F: "fatal",
  C: "fatal",
  ".": "debug",
  "-": "debug",
  "*": "info",
  "#": "warn",
};
const SIGNS: readonly RegExp[] = [
  /^([IWEF])\d{4} \d\d:\d\d:\d\d\./,
  /^\d+:[MSCX] \d\d \w{3} (?:\d{4} )?[\d:.]{12} ([.*#-]) /,
  /^\[([DIWEC]) \d{4}/,
  /^[\d/]{10} [\d:.]+ (?:\S+\.go:\S+ )?\[([DIWEF])\] /,
  /^\d{4}-[\d:.TZ+-]+ ([DIWE])! /,
];
/** The numbers of syslog are the indexes. systemd and GELF use them too. */
const SYSLOG_SEVERITIES = ["fatal", "fatal", "fatal", "error", "warn", "info", "info", "debug"];
const SYSLOG_PREFIX = /^<(\d{1,3})>/;

/** Runtimes report what nobody has caught in these forms. They have no level, but say why a program has ended. */
const RUNTIME_FORMS: readonly (readonly [RegExp, string])[] = [
  [/^thread '[^']*' (?:\(\d+\) )?panicked at /, "fatal"],
  [/^(?:Traceback \(most recent call last\):|Exception in thread "|Unhandled exception\. )/, "error"],
  [/^(?:Uncaught | ⨯ )?[\w.]*(?:Error|Exception)(?: \[\w+\])?: /, "error"],
  [/^(?:\(node:\d+\) (?:\[\w+\] )?|\S+\.py:\d+: )\w*Warning: /, "warn"],
];

const jsonObject = z.record(z.string(), z.unknown());
/** These are the keys of levels in JSON, in lower case and without punctuation. A word in one counts before a number. */
const LEVEL_KEYS = "level severity levelname lvl loglevel l severitytext errorseverity".split(" ");
/** ECS, Loguru and log4js have the level in an object. */
const NESTED_LEVELS = ["log.level", "record.level.name", "level.levelStr"].map((path) => path.split("."));
/** These keys have a number. pino and bunyan count from 10 for trace, Monolog from 100, and Python from 10 for debug. */
const NUMBER_KEYS: Readonly<Record<string, (level: number) => string | undefined>> = {
  level: severityOfLevel,
  levelno: (level) => logSeverities[Math.floor(level / 10)],
  severitynumber: (level) => logSeverities[Math.ceil(level / 4) - 1],
  priority: (level) => SYSLOG_SEVERITIES[level],
};

/** Later in a line, such a word is more likely a part of the message. */
const LEVEL_COLUMNS = 80;
const QUOTED = /(\b(?:level|lvl|severity)=)?"((?:[^"\\]|\\.)*)(?:"|\\?$)/gi;
/** The name of a thread can push the level far to the right. */
const LONG_NAME = /\[[^[\]\s]{24,}\]/g;
/** This is a field of logfmt. In a URL, `level=` follows another character. */
const FIELD = /(?<=^|\s)(?<!log )(?:(?:log\.?)?level|lvl|severity)(?:=|: )(\w+)/gi;
/** A long line is split, and its first part is not valid JSON. */
const FIELD_OF_CUT_JSON = /^\{[^{]*?"(?:level|severity)": ?"?(\w+)/;
/** The first group of each form is the word. Loggers add a number to some: `DEBUG1`, `ERRO[0003]`. */
const HEADER_FORMS: readonly RegExp[] = [
  // nginx, MySQL, Envoy, Apache: `[error]`, `[Warning]`, `[core:error]`
  /\[(?:\w*:|[\w #-]+\/| +)?([a-z]+)\d? *\]/gi,
  // ClickHouse, NLog, NestJS, Erlang: `<Error>`, `|Error|`, `LOG [Module]`, `=ERROR REPORT=`
  /(?<= <|\d\|| {2}(?=LOG \[)|^=)([a-z]+)(?=> |\|| \[| REPORT=)/gi,
  // Python, log4j, Rails, Serilog, slog, Laravel: `ERROR`, `[10:00:00 ERR]`, `app.ERROR:`
  /(?<=^|[\s[(|<\]]|\w\.(?=[A-Z]+: ))(?!TRACE \/|(?:LOG|NOTE|FINE|SYSTEM|FAIL|ALERT)\b(?!:))([A-Z]{3,9})\d?(?=$|[\s[\]):|>,!/])/g,
  // Go, .NET, winston, npm, zap, Postfix: `panic:`, `fatal error:`, `npm warn`, `smtpd[7]: error:`
  /(?<=^(?:npm )?|\w\[\d+\]: )([a-z]+)(?:(?: error)?:|\t|(?<=^npm \w+) )/gi,
  // `PHP Fatal error:`, `PHP Parse error:`
  /\bPHP (?:Parse )?([a-z]+)(?: error)?:/gi,
  // zap and others write it in lower case after the time, and perhaps a name.
  /^(?:[A-Z][a-z]{2} )?[^a-z]*\d:\d\d[\d:.,+Z\]-]*(?: [AP]M)?\s+(?:- (?:[\w.]+ - )?)?([a-z]+)[\s:]/g,
];
/** PostgreSQL continues a message in such lines, which quote what users have sent. */
const CONTINUATION = /\b(?:DETAIL|HINT|STATEMENT|CONTEXT|QUERY): {2}.*/;
/** PHP-FPM passes on what a script logs at its own level. */
const PHP_FPM_PREFIX = /NOTICE: PHP message: (?=PHP )/;

/** Returns the severity that a word such as "WARNING" means, or an empty text. */
export function severityOfWord(word: string): string {
  return severities.get(word.toLowerCase()) ?? "";
}

/** Returns an empty text if the line has no level. */
export function severityOfLine(line: string): string {
  const priority = SYSLOG_PREFIX.exec(line)?.[1];
  if (priority !== undefined) return SYSLOG_SEVERITIES[Number(priority) % SYSLOG_SEVERITIES.length] ?? "";
  const signed = severityOfSign[SIGNS.map((form) => form.exec(line)?.[1]).join("")];
  if (signed !== undefined) return signed;
  const header = line.slice(0, LEVEL_COLUMNS);
  const [, ofRuntime] = RUNTIME_FORMS.find(([form]) => form.test(header)) ?? [];
  if (ofRuntime !== undefined) return ofRuntime;
  const start = line.search(/\{\s*"/);
  const fields = start < 0 ? undefined : matchJson(jsonObject, line.slice(start));
  if (fields !== undefined) return severityOfText(line.slice(0, start)) || severityOfFields(fields);
  const level = FIELD_OF_CUT_JSON.exec(line)?.[1];
  return level === undefined ? severityOfText(line) : severityOfWord(level) || (severityOfLevel(Number(level)) ?? "");
}

function severityOfFields(fields: Readonly<Record<string, unknown>>): string {
  const values = new Map(
    Object.entries(fields).map(([key, value]) => [key.toLowerCase().replaceAll(/[^a-z]/g, ""), value]),
  );
  const levels = [...LEVEL_KEYS.map((key) => values.get(key)), ...NESTED_LEVELS.map((path) => valueAt(fields, path))];
  // slog writes levels between its own as `ERROR+2`.
  const words = levels.map((level) =>
    typeof level === "string" ? severityOfWord(level.replace(/[+-]?\d+$/, "")) : "",
  );
  const letter = typeof fields["s"] === "string" && "c" in fields ? severityOfSign[fields["s"].charAt(0)] : undefined;
  // GELF has the numbers of syslog in `level`, and only journald means them with `priority`.
  if ("short_message" in fields) values.set("priority", values.get("level"));
  else if (!("PRIORITY" in fields)) values.delete("priority");
  const numbers = Object.entries(NUMBER_KEYS).map(([key, severityOf]) => {
    const level = values.get(key);
    return typeof level === "number" || (typeof level === "string" && level !== "")
      ? severityOf(Number(level))
      : undefined;
  });
  return words.find((word) => word !== "") ?? letter ?? numbers.find((each) => each !== undefined) ?? "";
}

function valueAt(fields: unknown, path: readonly string[]): unknown {
  return path.reduce((value, key) => jsonObject.safeParse(value).data?.[key], fields);
}

function severityOfLevel(level: number): string | undefined {
  return level < 100 ? logSeverities[Math.floor(level / 10) - 1] : logSeverities[Math.min(Math.floor(level / 100), 5)];
}

/** The level comes before the message, so the first one counts. */
function severityOfText(line: string): string {
  const text = line
    .replace(CONTINUATION, "")
    .replace(PHP_FPM_PREFIX, "")
    .replaceAll(QUOTED, (_whole, key: string | undefined, value: string) => (key === undefined ? '""' : key + value))
    .replaceAll(LONG_NAME, "[]");
  const header = text.slice(0, LEVEL_COLUMNS);
  const matches = [...text.matchAll(FIELD), ...HEADER_FORMS.flatMap((form) => [...header.matchAll(form)])];
  const found = matches
    .toSorted((left, right) => left.index - right.index)
    .map(([, word = ""]) => severityOfWord(word));
  return found.find((severity) => severity !== "") ?? "";
}
