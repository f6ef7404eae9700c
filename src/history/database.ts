/** One SQLite file of the history. It tells damage, after which the file is of no use, from errors that pass. */
import { DatabaseSync, type SQLInputValue, type StatementSync } from "node:sqlite";
import type { HistoryFolder } from "./history-folder.ts";

/** The file must be removed. */
export class DamagedFileError extends Error {
  readonly fileName: string;

  constructor(fileName: string, cause: unknown) {
    super(`${fileName} is damaged`, { cause });
    this.fileName = fileName;
  }
}

/** Source: sqlite.org/rescode.html. The lowest byte of an extended code is its primary one. */
const CODES = { error: 1, corrupt: 11, full: 13, constraint: 19, notDatabase: 26, read: 266, corruptFs: 8458 };
const DAMAGE = [CODES.corrupt, CODES.notDatabase, CODES.read, CODES.corruptFs];
/** Damage can cause these, but so can a bug, which must not cost one file after the other. */
const SUSPECT = [CODES.error, CODES.constraint];
const PAGE_BYTES = 4096;
const LOG_PAGES = 256;

/**
 * A commit is not synced, because the disk is that of the store. A crash of the daemon loses nothing that was committed,
 * and a power failure loses the last seconds, but leaves the file whole.
 */
const SETTINGS = `
  PRAGMA locking_mode = EXCLUSIVE;
  PRAGMA page_size = ${PAGE_BYTES};
  PRAGMA auto_vacuum = INCREMENTAL;
  PRAGMA journal_mode = WAL;
  PRAGMA synchronous = NORMAL;
  PRAGMA wal_autocheckpoint = ${LOG_PAGES};
  PRAGMA journal_size_limit = ${LOG_PAGES * PAGE_BYTES};
  PRAGMA cache_size = -128;
  PRAGMA temp_store = MEMORY;
  PRAGMA cell_size_check = ON;
`;

export type Parameters = Readonly<Record<string, SQLInputValue>>;

/** Its methods throw DamagedFileError, and the errors of SQLite. */
export class Database {
  readonly name: string;
  readonly #connection: DatabaseSync;
  readonly #statements = new Map<string, StatementSync>();

  /** @param schema statements that can be repeated */
  constructor(folder: HistoryFolder, name: string, schema: string) {
    this.name = name;
    this.#connection = this.#guard(() => new DatabaseSync(folder.locate(name)));
    try {
      this.#guard(() => this.#connection.exec(SETTINGS));
      this.transaction(() => this.#connection.exec(schema));
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /** Returns the ID of the last row that was inserted. */
  run(sql: string, ...values: readonly SQLInputValue[]): number {
    return this.#guard(() => Number(this.#prepare(sql).run(...values).lastInsertRowid));
  }

  all<Row>(sql: string, parameters: Parameters = {}): Row[] {
    return this.#guard(() => this.#prepare(sql).all(parameters) as Row[]);
  }

  transaction<T>(work: () => T): T {
    return this.#guard(() => {
      this.#connection.exec("BEGIN");
      try {
        const result = work();
        this.#connection.exec("COMMIT");
        return result;
      } finally {
        if (this.#connection.isTransaction) this.#connection.exec("ROLLBACK");
      }
    });
  }

  /** For content that SQLite does not check. Any error of `work` counts as damage. */
  decode<T>(work: () => T): T {
    try {
      return work();
    } catch (error) {
      throw new DamagedFileError(this.name, error);
    }
  }

  /** Pages that are free do not count. */
  usedBytes(): number {
    const sql = "SELECT page_count - freelist_count AS pages FROM pragma_page_count, pragma_freelist_count";
    return (this.all<{ pages: number }>(sql)[0]?.pages ?? 0) * PAGE_BYTES;
  }

  /** Gives the free pages and the log back to the file system. */
  shrink(): void {
    this.#guard(() => this.#connection.exec("PRAGMA incremental_vacuum; PRAGMA wal_checkpoint(TRUNCATE)"));
  }

  close(): void {
    if (this.#connection.isOpen) this.#connection.close();
  }

  #prepare(sql: string): StatementSync {
    return this.#statements.getOrInsertComputed(sql, () => this.#connection.prepare(sql));
  }

  #isSound(): boolean {
    try {
      return this.#connection.prepare("PRAGMA quick_check(1)").get()?.["quick_check"] === "ok";
    } catch {
      return false;
    }
  }

  #guard<T>(work: () => T): T {
    try {
      return work();
    } catch (error) {
      const code = sqliteCodeOf(error);
      const isAmong = (codes: readonly number[]): boolean => codes.includes(code) || codes.includes(code & 0xff);
      // A damaged number may be too large for JavaScript.
      const isSuspect = isAmong(SUSPECT) || error instanceof RangeError;
      throw isAmong(DAMAGE) || (isSuspect && !this.#isSound()) ? new DamagedFileError(this.name, error) : error;
    }
  }
}

export function isDiskFull(error: unknown): boolean {
  return sqliteCodeOf(error) === CODES.full;
}

function sqliteCodeOf(error: unknown): number {
  return error instanceof Error && "errcode" in error ? Number(error.errcode) : 0;
}
