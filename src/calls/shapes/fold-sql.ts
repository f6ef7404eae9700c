/**
 * The second step of masking SQL, which runs once for each text that `scrub-sql.ts` gives. It masks values that were
 * written like names, and folds lists and generated names, so that a program has few shapes. Pure.
 */
import type { CallShape } from "../call.ts";
import { maskName, type Strictness } from "./mask-names.ts";
import { DROPPED, type SqlDialect } from "./scrub-sql.ts";
import { namedShape } from "./shape-cache.ts";

export const LONGEST_SHAPE = 2_048;
/** Statements of an ORM differ in their conditions, which follow a long list of columns. */
const KEPT_END_LENGTH = 800;
const MOST_STATEMENTS = 32;
const ELLIPSIS = "…";

/** A text that begins with any other word is not SQL, and may be a password that was typed in the wrong place. */
const VERBS: ReadonlySet<string> = new Set(
  `ABORT ALTER ANALYZE BACKUP BEGIN CALL CHANGE CHECK CHECKPOINT CHECKSUM CLOSE CLUSTER COMMENT COMMIT COPY CREATE
  DEALLOCATE DECLARE DELETE DESC DESCRIBE DISCARD DO DROP END EXECUTE EXPLAIN FETCH FLUSH GRANT HANDLER IMPORT INSERT
  INSTALL KILL LISTEN LOAD LOCK MERGE MOVE NOTIFY OPTIMIZE PREPARE PURGE REASSIGN REFRESH REINDEX RELEASE RENAME REPAIR
  REPLACE RESET REVOKE ROLLBACK SAVEPOINT SELECT SET SHOW START STOP TABLE TRUNCATE UNLISTEN UNLOCK UPDATE USE VACUUM
  VALUES WITH XA`.split(/\s+/),
);

/** Programs name databases and accounts after their customers, or at random. */
const TAKES_NAMES_OF_USERS = /^(?:USE|GRANT|REVOKE|(?:CREATE|ALTER|DROP) (?:DATABASE|SCHEMA|USER|ROLE))\b/i;

const NAME = String.raw`["\x60]?[\p{L}\p{M}\d_$?]+["\x60]?`;
const CAST = String.raw`::[\w."]{1,64}(?: (?:varying|precision|with(?:out)? time zone))?(?:\[\])?`;
const VALUE = String.raw`(?:\?|DEFAULT)(?:${CAST})?`;
const ROW = String.raw`(?:ROW ?)?\((?:[^()]|\((?:[^()]|\([^()]*\))*\))*\)`;
const pattern = (source: string, flags = ""): RegExp => new RegExp(source, `iu${flags}`);

/** The rules apply to each statement, in this order. */
const FOLDS: readonly (readonly [rule: RegExp, replacement: string, onlyIn?: RegExp])[] = [
  [/(?<!\b(?:IS|NOT) |[\w."`])(?:TRUE|FALSE|NULL)(?![\w"`])/gi, "?"],
  [/(?<=(?:[(,=<>[*/]|\b(?:SELECT|AND|THEN|ELSE|BETWEEN|LIMIT)) ?)[-+] ?\?/gi, "?"],
  [/\?(?: \?)+/g, "?"],
  [pattern(String.raw`([([]) ?${VALUE}(?: ?, ?${VALUE})* ?([)\]])`, "g"), "$1?$2"],
  [pattern(String.raw`\b(VALUES? ?${ROW})(?: ?, ?${ROW})+`, "g"), "$1"],
  [/(\(\?\)|\[\?\])(?: ?, ?\1)+/g, "$1"],
  [pattern(String.raw`( WHEN [^?]{0,120}\?(?:${CAST})?\)? THEN \?(?:${CAST})?)\1+`, "g"), "$1"],
  [/( OR [^?]{1,120}\?\)?)\1+/gi, "$1"],
  // Drivers number or invent the names of savepoints, cursors and prepared statements.
  [pattern(String.raw`^((?:RELEASE|ROLLBACK(?: \w+)? TO)(?: SAVEPOINT)?|SAVEPOINT) ${NAME}$`), "$1 ?"],
  [pattern(String.raw`^(DECLARE|CLOSE|DEALLOCATE(?: PREPARE)?|(?:UN)?LISTEN|NOTIFY) (?!ALL$)${NAME}`), "$1 ?"],
  [pattern(String.raw`^((?:FETCH|MOVE) (?:.* )?)${NAME}$`), "$1?"],
  [pattern(String.raw`\b(CURRENT OF) ${NAME}`, "g"), "$1 ?"],
  [/^((?:PREPARE|EXECUTE) ["`]?[a-z_]*)\d[\w?]*/i, "$1?"],
  // These values need no quotes.
  [pattern(String.raw`^(SET (?:SESSION |LOCAL |GLOBAL )?[\w.@"\x60?]+(?: ?:?= ?| TO ))[^=]*$`), "$1?"],
  [pattern(String.raw`(= ?| TO )${NAME}`, "g"), "$1?", /^(?:SET|ALTER (?:SYSTEM|ROLE|USER|DATABASE)) /i],
  [/\b(PASSWORD )(?!EXPIRE\b)[^ ]+/gi, "$1?", /^(?:CREATE|ALTER) (?:ROLE|USER) /i],
  [/\b(IDENTIFIED BY (?:PASSWORD )?)[^ ]+/gi, "$1?"],
];

/** A statement is cut anywhere in its last list, and all these cuts must give one shape. */
const CUT_LIST = /\b(VALUES?|IN|ARRAY) ?[([](?: ?\?.*| ?\(.*| ?)$/i;
const CUT_ROWS = pattern(String.raw`\b(VALUES? ?${ROW})(?: ?,.*| ?)$`);
const TABLE = pattern(
  String.raw`\b(?:FROM|INTO|UPDATE|TABLES?|COPY|TRUNCATE|LOCK|CALL) (?:(?:ONLY|TABLES?|IF (?:NOT )?EXISTS|IGNORE|LOW_PRIORITY) )*(${NAME}(?:\.${NAME}){0,2})`,
);

export function isSqlVerb(word: string): boolean {
  return VERBS.has(word.toUpperCase());
}

/** @param scrubbed is a result of `scrubSql` */
export function foldSql(scrubbed: string, dialect: SqlDialect): CallShape {
  const whole = Buffer.from(scrubbed.slice(1), "latin1").toString();
  // Typographic quotes and broken characters are not part of any name.
  const unclear = whole.search(/[^\x20-\x7e\p{L}\p{M}]/u);
  let isDropped = unclear !== -1;
  const understood = isDropped ? withoutLastWord(whole.slice(0, unclear), whole[unclear] === DROPPED) : whole;
  const statements: string[] = [];
  const pieces = understood.split(";").map((each) => each.trim());
  for (const [index, statement] of pieces.filter((each, at) => each !== "" && each !== pieces[at - 1]).entries()) {
    if (index === MOST_STATEMENTS || !isSqlVerb(verbOf(statement))) {
      isDropped = true;
      break;
    }
    const folded = foldStatement(statement);
    if (folded !== statements.at(-1)) statements.push(folded);
  }
  const [first] = statements;
  if (first === undefined)
    return isDropped ? namedShape(dialect, "_OTHER", "(not understood)") : namedShape(dialect, "_OTHER", "(empty)");
  const joined = statements.join("; ");
  const text = shortened(isDropped ? `${withoutCutList(joined)} ${ELLIPSIS}` : joined);
  // A batch is named after its work, and not after the BEGIN in front of that.
  const main = statements.find((each) => !/^(?:BEGIN|START|SET|SAVEPOINT)\b/i.test(each)) ?? first;
  const { operation, target } = summarize(main);
  return {
    protocol: dialect,
    operation,
    text,
    summary: target === undefined ? operation : `${operation} ${target}`,
    target,
  };
}

function withoutLastWord(text: string, mayBeWhole: boolean): string {
  const lastSpace = text.lastIndexOf(" ");
  return mayBeWhole || lastSpace === -1 ? text : text.slice(0, lastSpace);
}

function verbOf(statement: string): string {
  return /^[( ]*([a-z]+)(?![\w$])/i.exec(statement)?.[1] ?? "";
}

function maskNames(text: string, strictness: Strictness): string {
  return text.replaceAll(/[\p{L}\p{M}\d_$]{4,}/gu, (name) =>
    /^[a-z_]{1,7}$/i.test(name) || isSqlVerb(name) ? name : maskName(name, strictness),
  );
}

/** A name that the database does not know may be a value that has lost its quotes, or has the wrong ones. */
export function withoutDoubtfulNames(shape: CallShape): CallShape {
  const [text, summary] = [maskNames(shape.text, "strict"), maskNames(shape.summary, "strict")];
  return text === shape.text
    ? shape
    : { ...shape, text, summary, target: shape.target && maskNames(shape.target, "strict") };
}

function foldStatement(statement: string): string {
  let text = maskNames(statement, TAKES_NAMES_OF_USERS.test(statement) ? "strict" : "lenient");
  for (const [rule, replacement, onlyIn] of FOLDS)
    if (onlyIn?.test(text) !== false) text = text.replace(rule, replacement);
  return text;
}

function withoutCutList(text: string): string {
  const withoutRows = text.replace(CUT_ROWS, "$1");
  if (withoutRows !== text || text.endsWith(")")) return withoutRows;
  const open = Math.max(text.lastIndexOf("IN ("), text.lastIndexOf("in ("), text.lastIndexOf("ARRAY["), 0);
  const rest = text.slice(open);
  const isOpen = rest.split(/[([]/).length > rest.split(/[)\]]/).length;
  return isOpen ? text.slice(0, open) + rest.replace(CUT_LIST, "$1") : text.trimEnd();
}

function shortened(text: string): string {
  if (text.length <= LONGEST_SHAPE) return text;
  const beginning = text.slice(0, LONGEST_SHAPE - KEPT_END_LENGTH - 3);
  return `${beginning} ${ELLIPSIS} ${text.slice(-KEPT_END_LENGTH)}`.toWellFormed();
}

/** Subqueries and the bodies of WITH are in parentheses, so the outer statement is looked at first. */
function summarize(statement: string): { readonly operation: string; readonly target: string | undefined } {
  let depth = 0;
  const outer = statement.replaceAll(/[()]|[^()]+/g, (piece) => {
    depth += Number(piece === "(") - Number(piece === ")");
    return depth === 0 && piece !== ")" ? piece : " ";
  });
  const verb = verbOf(statement).toUpperCase();
  const main = verb === "WITH" ? /\b(?:SELECT|INSERT|UPDATE|DELETE|MERGE)\b/i.exec(outer)?.[0] : undefined;
  const hasTable = !/^(?:FETCH|MOVE|SHOW|REVOKE|SET|UNLOCK)$/.test(verb);
  const table = hasTable ? (tableOf(outer) ?? tableOf(statement)) : undefined;
  return { operation: main?.toUpperCase() ?? verb, target: table };
}

function tableOf(text: string): string | undefined {
  const withoutOtherUses = text.replaceAll(/\b(?:DISTINCT FROM|FOR (?:NO KEY )?UPDATE|EXTRACT ?\(\w+ FROM)\b/gi, "");
  const table = TABLE.exec(withoutOtherUses)?.[1]?.replaceAll(/["`]/g, "");
  return table === "?" ? undefined : table;
}
