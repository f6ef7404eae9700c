/** Says which queries count against a version, and which statements the evidence about it names. Pure. */

/** One version has sent this statement to its databases. */
export interface StatementCounts {
  /** The masked statement, or the command of Redis. */
  readonly text: string;
  readonly calls: number;
  readonly failures: number;
  readonly durationSumMs: number;
  /** The database's code for the last failure, such as `42703`. */
  readonly errorCode: string;
}

/**
 * - `statement`: The program has asked for something that cannot work, such as a column that does not exist.
 * - `data`: The database has refused a value, which may have come from the program or from its input.
 * - `none`: Working programs get this error too, or the database itself is in trouble.
 */
type Blame = "statement" | "data" | "none";

/** The evidence is stored with its group, so it has only a few short statements. */
export const MAXIMUM_STATEMENT_LENGTH = 160;
const KEPT_BY_MEASURE = 2;
const measures = ["failures", "calls", "durationSumMs"] as const;
export type Measure = (typeof measures)[number];

/** These are SQLSTATEs. Programs create what may exist already, and ignore the errors of `DUPLICATE`. */
const POSTGRESQL = {
  duplicate: /^42(?:701|710|723|P04|P05|P06|P07)$/,
  // Class 0A is missing, because a migration by any version outdates the prepared statements of all (0A000).
  statement: /^(?:42|28|3D|3F)/,
  data: /^(?:21|22|P0|23502|23514)/,
};

/** MySQL and MariaDB share these numbers. */
const MYSQL = {
  statement: new Set(
    // Unknown or ambiguous names, syntax, wrong use of groups and operands, and missing rights.
    [1046, 1049, 1051, 1052, 1054, 1066, 1109, 1146, 1176, 1305, 1630]
      .concat([1064, 1149, 1055, 1056, 1093, 1110, 1111, 1136, 1140, 1222, 1235, 1241, 1248, 1267, 1318, 1582, 3065])
      .concat([1044, 1045, 1142, 1143, 1227, 1370]),
  ),
  // Missing, long or malformed values, too many rows, and failed checks.
  data: new Set([1048, 1364, 1264, 1265, 1292, 1365, 1366, 1406, 1690, 3140, 1172, 1242, 1644, 3819, 4025]),
};

/**
 * Unique violations, deadlocks, timeouts and lost connections blame nobody. Neither do the errors of Redis, whose clients
 * try new commands and scripts to learn what the server knows.
 */
export function blameOf(protocol: string, errorCode: string): Blame {
  if (protocol === "postgresql") {
    if (POSTGRESQL.duplicate.test(errorCode)) return "none";
    return POSTGRESQL.statement.test(errorCode) ? "statement" : POSTGRESQL.data.test(errorCode) ? "data" : "none";
  }
  if (protocol !== "mysql") return "none";
  return MYSQL.statement.has(Number(errorCode)) ? "statement" : MYSQL.data.has(Number(errorCode)) ? "data" : "none";
}

/** Keeps the beginning and the end, because an ORM lists all columns before it names the table. */
export function shortenStatement(text: string): string {
  if (text.length <= MAXIMUM_STATEMENT_LENGTH) return text;
  const from = text.indexOf(" FROM ");
  const joined = text.startsWith("SELECT ") && from > "SELECT ".length ? `SELECT …${text.slice(from)}` : text;
  const fits = joined.length <= MAXIMUM_STATEMENT_LENGTH;
  return fits ? joined : `${joined.slice(0, MAXIMUM_STATEMENT_LENGTH - 1).toWellFormed()}…`;
}

export function addStatement(sum: StatementCounts | undefined, part: StatementCounts): StatementCounts {
  return {
    text: part.text,
    calls: (sum?.calls ?? 0) + part.calls,
    failures: (sum?.failures ?? 0) + part.failures,
    durationSumMs: (sum?.durationSumMs ?? 0) + part.durationSumMs,
    errorCode: part.errorCode || (sum?.errorCode ?? ""),
  };
}

/** Adds equal statements, and keeps those that fail most, are sent most, and take longest. */
export function leadingStatements(parts: Iterable<StatementCounts>): StatementCounts[] {
  const sums = new Map<string, StatementCounts>();
  for (const part of parts) sums.set(part.text, addStatement(sums.get(part.text), part));
  return [...new Set(measures.flatMap((measure) => rankStatements(sums.values(), measure).slice(0, KEPT_BY_MEASURE)))];
}

/** The largest comes first. Those with nothing of the measure are left out. */
export function rankStatements(statements: Iterable<StatementCounts>, measure: Measure): readonly StatementCounts[] {
  return [...statements].filter((each) => each[measure] > 0).toSorted((one, other) => other[measure] - one[measure]);
}
