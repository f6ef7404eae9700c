/**
 * The counts of calls of all projects.
 *
 *   blocks   the counts of one project in one step of one level
 *   names    the links and the operations, to which blocks refer by their IDs
 *
 * The batches of 10 s become a block of the finest level. When a step of the next level has ended, its blocks are *rolled up*: their
 * sum becomes a block there. So a step has its own blocks, and the finer ones that are not rolled up yet. The charts add
 * each number to all levels at once, but with thousands of series, that would write gigabytes a day.
 */
import { largestOf } from "#base/shares.ts";
import { addCalls, type CallBatch, type CallLink } from "#model/calls/call-counts.ts";
import { callResolutions, keyOfLink, linkOfKey } from "#model/calls/call-query.ts";
import { Database } from "../database.ts";
import type { HistoryFolder } from "../history-folder.ts";
import { BlockCursor, encodeBlock, OTHER_OPERATIONS, SeriesSums } from "./call-block.ts";
import { floorTo, type Piece, stepMsOf, TOP_LEVEL } from "./call-steps.ts";

export const CALL_FILE = "calls.db";
/** Further operations of a block are added up for each link. If those sums are too many as well, the rest is lost. */
export const MAXIMUM_SERIES_OF_STEP = 5000;

const SCHEMA = `
  CREATE TABLE IF NOT EXISTS names (
    id INTEGER PRIMARY KEY AUTOINCREMENT, project TEXT, is_link INTEGER, last_hour INTEGER, text TEXT,
    UNIQUE (project, is_link, text)
  );
  CREATE TABLE IF NOT EXISTS blocks (
    id INTEGER PRIMARY KEY, project TEXT, level INTEGER, start_ms INTEGER, is_rolled INTEGER, has_losses INTEGER, counts BLOB
  );
  CREATE INDEX IF NOT EXISTS blocks_of_project ON blocks (project, level, start_ms);
  CREATE INDEX IF NOT EXISTS blocks_by_age ON blocks (level, start_ms);
  CREATE INDEX IF NOT EXISTS blocks_to_roll ON blocks (project, level, start_ms) WHERE is_rolled = 0;
`;
const HOUR_MS = 3_600_000;
/** A batch arrives a moment after its step has ended. A later one only costs a further block. */
const ROLLING_DELAY_MS = 30_000;
/** Questions must not wait long when the node was down for a while. */
const ROLLS_AT_ONCE = 32;
/** A roll-up needs this much memory at most, also if every step had other statements. */
const MAXIMUM_ROLLED_SERIES = 4 * MAXIMUM_SERIES_OF_STEP;
/** More than one for each new step, so that a pause is made up for. A clock that is far ahead still deletes only a few. */
const EXPIRING_STEPS = 3;
const EVICTIONS_AT_ONCE = 256;
const EVICTED_SHARE_OF_NAMES = 0.2;
/** With its indexes, a row takes so much besides its content. */
const ROW_BYTES = 80;
/** The names of a project count like a further level. */
const NAMES = -1;

export interface BlockRow {
  readonly id: number;
  readonly start_ms: number;
  readonly has_losses: number;
}

interface Step {
  readonly project: string;
  readonly level: number;
  readonly startMs: number;
}

export class CallFile {
  readonly database: Database;

  constructor(folder: HistoryFolder) {
    this.database = new Database(folder, CALL_FILE, SCHEMA);
  }

  add(batches: readonly CallBatch[], nowMs: number): void {
    const hour = Math.floor(nowMs / HOUR_MS);
    this.database.transaction(() => {
      for (const ofStep of Map.groupBy(batches, (batch) => `${floorTo(0, batch.timeMs)} ${batch.project}`).values()) {
        const { project = "", timeMs = 0 } = ofStep[0] ?? {};
        const [sums, links] = [new SeriesSums(Infinity), new Map<string, number>()];
        for (const series of ofStep.flatMap(({ counted }) => counted)) {
          const { link, operation } = series;
          const linkId = links.getOrInsertComputed(keyOfLink(link), (text) => this.#idOf(project, true, text, hour));
          const operationId = operation === "" ? OTHER_OPERATIONS : this.#idOf(project, false, operation, hour);
          addCalls(sums.sumOf(linkId, operationId), series);
        }
        this.#insert(
          { project, level: 0, startMs: floorTo(0, timeMs) },
          sums,
          ofStep.some(({ losses }) => losses > 0),
        );
      }
    });
  }

  /** It also removes what is too old. */
  rollUp(nowMs: number): void {
    const sql = `SELECT project, level, min(start_ms) AS startMs FROM blocks INDEXED BY blocks_to_roll
      WHERE is_rolled = 0 GROUP BY project, level ORDER BY level`;
    for (let count = 0; count < ROLLS_AT_ONCE;) {
      const due = this.database
        .all<Step>(sql)
        .map(({ project, level, startMs }) => ({ project, level: level + 1, startMs: floorTo(level + 1, startMs) }))
        .filter(({ level, startMs }) => startMs + stepMsOf(level) + ROLLING_DELAY_MS <= nowMs);
      if (due.length === 0) return;
      // A step waits for the finer ones in it, which would otherwise follow in blocks of their own.
      const finest = due.filter(({ level }) => level === due[0]?.level).slice(0, ROLLS_AT_ONCE - count);
      this.database.transaction(() => finest.forEach((step) => this.#roll(step, nowMs)));
      count += finest.length;
    }
  }

  /** Returns the blocks that together have all counts of the piece, the newest first. */
  blocksOf(project: string, piece: Piece): BlockRow[] {
    const inPiece = "project = :project AND start_ms >= :startMs AND start_ms < :endMs";
    const sql = `SELECT id, start_ms, has_losses FROM blocks WHERE ${inPiece} AND level = :level UNION ALL
      SELECT id, start_ms, has_losses FROM blocks INDEXED BY blocks_to_roll
      WHERE ${inPiece} AND level < :level AND is_rolled = 0 ORDER BY start_ms DESC`;
    return this.database.all(sql, { project, ...piece });
  }

  open({ id }: BlockRow): BlockCursor {
    const [row] = this.database.all<{ counts: Uint8Array }>("SELECT counts FROM blocks WHERE id = :id", { id });
    return this.database.decode(() => new BlockCursor(row?.counts ?? new Uint8Array()));
  }

  /** Returns for each level the time from which it has all its steps. The oldest always go first, so the rest tells. */
  horizonsOf(project: string): number[] {
    const sql = `SELECT max(start_ms) + :stepMs AS endMs FROM blocks WHERE project = :project AND level = :level + 1
      AND start_ms <= ifnull((SELECT min(start_ms) FROM blocks WHERE project = :project AND level = :level), 9e15) - :stepMs`;
    const horizonsMs = [-Infinity];
    for (let level = TOP_LEVEL - 1; level >= 0; level--) {
      const [row] = this.database.all<{ endMs: number | null }>(sql, { project, level, stepMs: stepMsOf(level + 1) });
      horizonsMs.unshift(Math.max(row?.endMs ?? -Infinity, ...horizonsMs));
    }
    return horizonsMs;
  }

  /** Undefined, here and below: the name had to give way. */
  linkOf(id: number): CallLink | undefined {
    const text = this.textOf(id);
    return text === undefined ? undefined : this.database.decode(() => linkOfKey(text));
  }

  textOf(id: number): string | undefined {
    return this.database.all<{ text: string }>("SELECT text FROM names WHERE id = :id", { id })[0]?.text;
  }

  findOperations(project: string, text: string): Set<number> {
    const sql = "SELECT id FROM names WHERE project = :project AND is_link = 0 AND instr(lower(text), lower(:text))";
    return new Set(this.database.all<{ id: number }>(sql, { project, text }).map(({ id }) => id));
  }

  /**
   * Takes some steps towards freeing so much. The project that has most loses the oldest steps of its largest level, whose
   * sums the next level still has. Returns the number of blocks whose counts are really lost.
   */
  evict(bytes: number): number {
    const sql = `SELECT project, level, sum(length(counts) + ${ROW_BYTES}) AS bytes FROM blocks GROUP BY project, level
      UNION ALL SELECT project, ${NAMES}, sum(2 * octet_length(text) + ${ROW_BYTES}) FROM names GROUP BY project`;
    const parts = this.database.all<{ readonly project: string; readonly level: number; bytes: number }>(sql);
    const projects = [...Map.groupBy(parts, ({ project }) => project).values()];
    let [surplusBytes, lostBlocks] = [bytes, 0];
    this.database.transaction(() => {
      for (let count = 0; count < EVICTIONS_AT_ONCE && surplusBytes > 0; count++) {
        const own = largestOf(projects, (some) => some.reduce((sum, part) => sum + part.bytes, 0)) ?? [];
        const part = largestOf(own, (each) => each.bytes);
        if (part === undefined || part.bytes <= 0) return;
        const { project, level } = part;
        const freed = level === NAMES ? this.#evictNames(project) : this.#evictStep(project, level);
        part.bytes = freed.bytes === 0 ? 0 : part.bytes - freed.bytes;
        surplusBytes -= freed.bytes;
        lostBlocks += freed.lostBlocks;
      }
    });
    this.database.shrink();
    return lostBlocks;
  }

  #evictStep(project: string, level: number): { readonly bytes: number; readonly lostBlocks: number } {
    const ofLevel = "project = :project AND level = :level";
    const oldest = `SELECT min(start_ms) AS startMs FROM blocks WHERE ${ofLevel}
      AND (length(counts) > 0 OR (is_rolled AND level < ${TOP_LEVEL}))`;
    const [{ startMs } = { startMs: null }] = this.database.all<{ startMs: number | null }>(oldest, { project, level });
    if (startMs === null) return { bytes: 0, lostBlocks: 0 };
    const endMs = floorTo(level + 1, startMs) + stepMsOf(level + 1);
    const sql = `SELECT id, is_rolled, length(counts) AS bytes FROM blocks WHERE ${ofLevel} AND start_ms < :endMs`;
    const rows = this.database.all<{ id: number; is_rolled: number; bytes: number }>(sql, { project, level, endMs });
    const isKeptAbove = level < TOP_LEVEL && rows.every(({ is_rolled }) => is_rolled === 1);
    // An empty block stays in place of counts that nobody else has, so that answers name the loss.
    const change = isKeptAbove ? "DELETE FROM blocks" : "UPDATE blocks SET counts = x'', has_losses = 1";
    for (const { id } of rows) this.database.run(`${change} WHERE id = ?`, id);
    return {
      bytes: rows.reduce((sum, row) => sum + row.bytes + (isKeptAbove ? ROW_BYTES : 0), 0),
      lostBlocks: isKeptAbove ? 0 : rows.filter((row) => row.bytes > 0).length,
    };
  }

  /** The calls of an operation without a name count as the other ones of their link. */
  #evictNames(project: string): { readonly bytes: number; readonly lostBlocks: number } {
    const sql = `DELETE FROM names WHERE id IN (SELECT id FROM names WHERE project = :project ORDER BY last_hour, is_link, id
      LIMIT 1 + (SELECT CAST(count(*) * ${EVICTED_SHARE_OF_NAMES} AS INTEGER) FROM names WHERE project = :project))
      RETURNING 2 * octet_length(text) + ${ROW_BYTES} AS bytes`;
    const rows = this.database.all<{ bytes: number }>(sql, { project });
    return { bytes: rows.reduce((sum, row) => sum + row.bytes, 0), lostBlocks: 0 };
  }

  #roll(step: Step, nowMs: number): void {
    const { project, level, startMs } = step;
    const sql = `SELECT id, start_ms, has_losses FROM blocks WHERE project = :project AND level = :level - 1
      AND start_ms >= :startMs AND start_ms < :endMs AND is_rolled = 0`;
    const rows = this.database.all<BlockRow>(sql, { project, level, startMs, endMs: startMs + stepMsOf(level) });
    const sums = new SeriesSums(MAXIMUM_ROLLED_SERIES);
    for (const row of rows) {
      for (const cursor = this.open(row); cursor.next();) cursor.addTo(sums.sumOf(cursor.link, cursor.operation));
      this.database.run("UPDATE blocks SET is_rolled = 1 WHERE id = ?", row.id);
    }
    const isNewStep = "SELECT 1 FROM blocks WHERE level = :level AND start_ms = :startMs LIMIT 1";
    if (this.database.all(isNewStep, { level, startMs }).length === 0) {
      this.#expire(level - 1, nowMs);
      if (level === TOP_LEVEL) this.#expire(level, nowMs);
    }
    this.#insert(
      step,
      sums,
      rows.some(({ has_losses }) => has_losses === 1),
    );
  }

  /** A level loses whole steps of the next one, so that each of those is either divided completely or not at all. */
  #expire(level: number, nowMs: number): void {
    const sql = "SELECT min(start_ms) AS startMs FROM blocks WHERE level = :level AND is_rolled";
    for (let count = 0; count < EXPIRING_STEPS; count++) {
      const startMs = this.database.all<{ startMs: number | null }>(sql, { level })[0]?.startMs ?? nowMs;
      const endMs = floorTo(level + 1, startMs) + stepMsOf(level + 1);
      if (endMs > nowMs - (callResolutions[level]?.keptMs ?? 0)) return;
      this.database.run("DELETE FROM blocks WHERE level = ? AND start_ms < ? AND is_rolled", level, endMs);
      if (level === TOP_LEVEL) this.database.run("DELETE FROM names WHERE last_hour < ?", endMs / HOUR_MS);
    }
  }

  #insert({ project, level, startMs }: Step, sums: SeriesSums, hasLosses: boolean): void {
    const all = sums.best(MAXIMUM_SERIES_OF_STEP, ({ durationSumMs }) => durationSumMs);
    const kept = all.slice(0, 2 * MAXIMUM_SERIES_OF_STEP);
    const flags = [level === TOP_LEVEL, hasLosses || kept.length < all.length].map(Number);
    const sql = "INSERT INTO blocks VALUES (NULL, ?, ?, ?, ?, ?, ?)";
    this.database.run(sql, project, level, startMs, ...flags, encodeBlock(kept));
  }

  #idOf(project: string, isLink: boolean, text: string, hour: number): number {
    const sql = "SELECT id, last_hour FROM names WHERE project = :project AND is_link = :isLink AND text = :text";
    const [known] = this.database.all<{ id: number; last_hour: number }>(sql, {
      project,
      isLink: Number(isLink),
      text,
    });
    if (known === undefined)
      return this.database.run("INSERT INTO names VALUES (NULL, ?, ?, ?, ?)", project, Number(isLink), hour, text);
    if (known.last_hour !== hour) this.database.run("UPDATE names SET last_hour = ? WHERE id = ?", hour, known.id);
    return known.id;
  }
}
