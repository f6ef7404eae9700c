/**
 * Remembers the statements by which a session may still hold locks. A database shows only what a session does now, which
 * for the holder of a lock is usually nothing. Pure.
 */

/** It has only a shape. */
export interface Statement {
  readonly text: string;
  /** The first table that it names. */
  readonly target?: string | undefined;
}

/** A connection to a database, as its traffic shows it. */
export interface SeenSession {
  readonly address: string;
  readonly port: number;
  /** These statements of its open transaction take locks. The newest is last. */
  readonly locks: readonly Statement[];
}

/** A database of this node has traffic. */
export interface DatabaseNotice {
  readonly vmId: string;
  readonly system: "postgresql" | "mysql" | "mariadb" | "redis";
  readonly port: number;
  /** Of the calls that have been open for a second or more, the youngest is this old. Undefined: there is none. */
  readonly waitedMs?: number | undefined;
  /** Only a notice about a waiting call has them. */
  readonly sessions?: readonly SeenSession[] | undefined;
}

export const MAXIMUM_LOCKS = 4;

/** `ends` is the end of a transaction. MySQL's LOCK TABLES outlasts that, but not a statement that `unlocks`. */
type Effect = "none" | "locks" | "ends" | "unlocks";

const patterns: readonly (readonly [Effect, RegExp])[] = [
  ["unlocks", /^(?:UNLOCK TABLES?|BEGIN|START TRANSACTION|DISCARD ALL)\b/i],
  ["ends", /^(?:COMMIT|END|ABORT|ROLLBACK(?!.* TO ))\b/i],
  ["locks", /^(?:LOCK|INSERT|UPDATE|DELETE|MERGE|REPLACE|TRUNCATE|ALTER|DROP|CREATE|REINDEX|REFRESH|FLUSH TABLES)\b/i],
  ["locks", / FOR (?:NO KEY |KEY )?(?:UPDATE|SHARE)\b| LOCK IN SHARE MODE|\b(?:pg_\w*advisory\w*_lock|GET_LOCK) ?\(/i],
];

/** Equal shapes are the same object, so most statements are not searched again. */
const effects = new WeakMap<Statement, readonly Effect[]>();

/** Returns the session's locks after the statement. A message may have several, as in `BEGIN; LOCK TABLE customers`. */
export function followLocks(locks: readonly Statement[], statement: Statement): readonly Statement[] {
  let known = effects.get(statement);
  if (known === undefined) effects.set(statement, (known = partsOf(statement.text).map(effectOf)));
  let held = locks;
  for (const effect of known) {
    if (effect === "locks") held = withLock(held, statement);
    else if (effect !== "none" && held.length > 0) held = effect === "ends" ? held.filter(locksTables) : [];
  }
  return held;
}

function partsOf(text: string): readonly string[] {
  return text.split(";").map((part) => part.trim());
}

function effectOf(text: string): Effect {
  return patterns.find(([, pattern]) => pattern.test(text))?.[0] ?? "none";
}

/** The first lock stays, because it is the one that has been held longest. */
function withLock(locks: readonly Statement[], statement: Statement): readonly Statement[] {
  if (locks.includes(statement)) return locks;
  return [...(locks.length < MAXIMUM_LOCKS ? locks : locks.toSpliced(1, 1)), statement];
}

/** Says whether the statement locks whole tables on purpose. */
export function locksTables({ text }: Statement): boolean {
  return /(?:^|; ?)(?:LOCK|FLUSH TABLES)\b/i.test(text);
}
