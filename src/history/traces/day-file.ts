/**
 * The traces that have arrived on one day.
 *
 *   blocks, contents   the blocks: what eviction must know, and their bytes
 *   subjects           what a search must know to skip a block
 *   keys               the blocks of each trace
 *
 * A block is loose at first: it has the spans of about a second, and no shelf. Sealing replaces loose blocks by large ones.
 *
 * Trace IDs are random, so each new key of a plain index would change another page, and the disk would get a hundred
 * times the bytes of the spans. Therefore the keys are in runs of a fixed size, and those of loose blocks only in memory.
 */
import { crc32 } from "node:zlib";
import type { RequestMoment } from "#model/telemetry/trace-history.ts";
import { PAIRING_WINDOW_MS } from "#model/telemetry/request-halves.ts";
import { durationOf, type TraceQuery } from "#model/telemetry/trace-search.ts";
import { Database } from "../database.ts";
import type { HistoryFolder } from "../history-folder.ts";
import { decodeHeads, decodeSpans, encodeHeads, encodeSpans, hasAllTexts, type HeadFinder } from "./block.ts";
import { bytesOf, type Entry, type Head } from "./entry.ts";
import type { SpanFilter } from "./match-attributes.ts";
import type { PlannedBlock } from "./shelves.ts";

const SCHEMA = `
  CREATE TABLE IF NOT EXISTS blocks (
    id INTEGER PRIMARY KEY AUTOINCREMENT, holder TEXT, shelf INTEGER, run INTEGER,
    keys INTEGER, spans INTEGER, bytes INTEGER, plain_bytes INTEGER
  );
  CREATE INDEX IF NOT EXISTS blocks_by_shelf ON blocks (holder, shelf);
  CREATE TABLE IF NOT EXISTS contents (id INTEGER PRIMARY KEY, heads BLOB, spans BLOB);
  CREATE TABLE IF NOT EXISTS keys (run INTEGER, key INTEGER, block INTEGER, PRIMARY KEY (run, key, block)) WITHOUT ROWID;
  CREATE TABLE IF NOT EXISTS subjects (
    block INTEGER, number INTEGER, project TEXT, vm_id TEXT, group_name TEXT, route TEXT,
    is_application INTEGER, is_check INTEGER, has_failed INTEGER, has_half INTEGER,
    first_ms REAL, last_ms REAL, longest_ms REAL, texts TEXT, PRIMARY KEY (block, number)
  ) WITHOUT ROWID;
`;

/** The spans of a command name no project, but a text finds its trace. A part of an operation is shorter than the whole. */
const FIND_BLOCKS = `
  SELECT block AS id, max(iif(:slowest, longest_ms, min(last_ms, :end))) AS rank FROM subjects
  WHERE last_ms >= :start AND first_ms <= :end
    AND iif(is_application, NOT :withoutGuests AND longest_ms >= :duration, NOT :withoutNodes)
    AND (:text = '' OR texts IS NULL OR instr(texts, :text))
    AND iif(project = '', :findsCommands,
      (:projects IS NULL OR project IN (SELECT value FROM json_each(:projects)))
      AND (is_application OR vm_id != '' OR group_name != '' OR has_failed OR :findsCommands)
      AND :vmId IN ('', vm_id) AND :group IN ('', group_name) AND :route IN ('', route)
      AND (has_failed OR NOT :onlyFailed) AND (:withChecks OR NOT is_check))
  GROUP BY block ORDER BY rank DESC LIMIT :limit
`;

export const LOOSE = -1;
const KEYS_PER_RUN = 50_000;
/** With their share of the pages that are not full. */
const ROW_BYTES = { key: 18, subject: 250, block: 100 };
/** A subject with more has no texts, so a search reads its block. It also stays within its page. */
const MAXIMUM_TEXTS_LENGTH = 600;

export interface BlockRow {
  readonly id: number;
  readonly holder: string;
  readonly shelf: number;
  readonly run: number;
  readonly keys: number;
  readonly spans: number;
  /** It takes about so much of the file. */
  readonly bytes: number;
  readonly plain_bytes: number;
}

export class DayFile {
  readonly database: Database;
  /** The bytes on each shelf of each holder. */
  readonly usage = new Map<string, number[]>();
  /** The loose blocks, oldest first, with their keys. */
  readonly loose = new Map<number, { readonly row: BlockRow; readonly keys: ReadonlySet<number> }>();
  spanCount = 0;
  readonly #keysOfRun = new Map<number, number>();

  constructor(folder: HistoryFolder, name: string) {
    this.database = new Database(folder, name, SCHEMA);
    try {
      const sums = `SELECT holder, shelf, run, sum(keys) AS keys, sum(spans) AS spans, sum(bytes) AS bytes
        FROM blocks GROUP BY holder, shelf, run`;
      for (const row of this.database.all<BlockRow>(sums)) this.#count(row, 1);
      for (const row of this.database.all<BlockRow>(`SELECT * FROM blocks WHERE shelf = ${LOOSE}`)) {
        this.loose.set(row.id, { row, keys: keysOf(this.readHeads(row.id)) });
      }
    } catch (error) {
      this.database.close();
      throw error;
    }
  }

  /** Does both, or nothing. */
  replace(removed: readonly BlockRow[], added: readonly PlannedBlock[]): void {
    const last = Math.max(0, ...this.#keysOfRun.keys());
    const run = (this.#keysOfRun.get(last) ?? 0) < KEYS_PER_RUN ? last : last + 1;
    const inserted = this.database.transaction(() => {
      for (const row of removed) this.#delete(row);
      const blocks = added.map((block) => this.#insert(block, run));
      // In this order, each page is read only once.
      const keys = blocks.flatMap(({ row, keys }) =>
        row.shelf === LOOSE ? [] : [...keys].map((key) => [key, row.id]),
      );
      const sql = "INSERT INTO keys SELECT ?, value ->> 0 AS key, value ->> 1 FROM json_each(?) ORDER BY key";
      if (keys.length > 0) this.database.run(sql, run, JSON.stringify(keys));
      return blocks;
    });
    for (const row of removed) {
      this.loose.delete(row.id);
      this.#count(row, -1);
    }
    for (const block of inserted) {
      if (block.row.shelf === LOOSE) this.loose.set(block.row.id, block);
      this.#count(block.row, 1);
    }
  }

  /** Returns the blocks that may have spans of the trace, or of traces that it has caused. The oldest comes first. */
  blocksOf(traceId: string, lastRuns = Infinity): BlockRow[] {
    const key = keyOf(traceId);
    const runs = JSON.stringify([...this.#keysOfRun.keys()].sort((one, other) => one - other).slice(-lastRuns));
    const sql = `SELECT blocks.* FROM json_each(:runs) CROSS JOIN keys ON keys.run = value AND keys.key = :key
      CROSS JOIN blocks ON blocks.id = keys.block`;
    const loose = this.loose.values().filter(({ keys }) => keys.has(key));
    return [...this.database.all<BlockRow>(sql, { runs, key }), ...loose.map(({ row }) => row)];
  }

  /** Returns the blocks that may have a trace for the list, with the highest rank that it can have there. */
  findBlocks(query: TraceQuery, text: string, limit: number): { readonly id: number; readonly rank: number }[] {
    return this.database.all(FIND_BLOCKS, {
      slowest: Number(query.order === "slowest"),
      start: (query.startTimeMs ?? -Infinity) - 1,
      end: (query.endTimeMs ?? Infinity) + 1,
      withoutGuests: Number(query.withoutGuests),
      withoutNodes: Number(query.withoutNodes),
      duration: query.minimumDurationMs,
      text,
      findsCommands: Number(query.text !== "" && query.route === ""),
      projects: query.projects === undefined ? null : JSON.stringify(query.projects),
      vmId: query.vmId,
      group: query.group,
      route: query.route,
      onlyFailed: Number(query.onlyFailed),
      withChecks: Number(query.withChecks),
      limit,
    });
  }

  /** Returns the IDs of the blocks that may have halves near these moments. */
  findHalves(moments: readonly RequestMoment[]): number[] {
    const sql = `WITH moments AS MATERIALIZED (SELECT value ->> 0 AS vm, value ->> 1 AS time_ms FROM json_each(:moments))
      SELECT DISTINCT block FROM subjects WHERE has_half AND EXISTS (
        SELECT 1 FROM moments WHERE vm = vm_id AND time_ms BETWEEN first_ms - :window AND last_ms + :window)`;
    const listed = JSON.stringify(moments.map(({ vmId, startTimeMs }) => [vmId, startTimeMs]));
    const rows = this.database.all<{ block: number }>(sql, { moments: listed, window: PAIRING_WINDOW_MS });
    return rows.map(({ block }) => block);
  }

  oldestBlock(holder: string, highestShelf: number): BlockRow | undefined {
    const sql = "SELECT * FROM blocks WHERE holder = :holder AND shelf = :shelf ORDER BY id LIMIT 1";
    const shelves = Array.from({ length: highestShelf + 1 }, (_, shelf) => shelf);
    const oldest = shelves.flatMap((shelf) => this.database.all<BlockRow>(sql, { holder, shelf }));
    return oldest.sort((one, other) => one.id - other.id)[0];
  }

  readHeads(id: number): Head[] {
    return [...this.openHeads(id)().values()];
  }

  openHeads(id: number): HeadFinder {
    const [row] = this.database.all<{ heads: Uint8Array }>("SELECT heads FROM contents WHERE id = :id", { id });
    return this.database.decode(() => decodeHeads(row?.heads ?? new Uint8Array()));
  }

  /** Returns the heads for which `isWanted` holds, and that have a span which passes the filter. */
  findHeads(id: number, isWanted: (head: Head) => boolean, filter: SpanFilter | undefined): Head[] {
    if (filter === undefined) return this.readHeads(id).filter(isWanted);
    const packed = this.#packedSpans(id);
    if (!this.database.decode(() => hasAllTexts(packed, filter.needles))) return [];
    const heads = this.readHeads(id);
    const spans = this.database.decode(() => decodeSpans(packed, heads));
    return heads.filter((head, index) => isWanted(head) && spans[index]?.some((span) => filter.matches(span)));
  }

  readEntries({ id, holder }: BlockRow): Entry[] {
    const [heads, packed] = [this.readHeads(id), this.#packedSpans(id)];
    const spans = this.database.decode(() => decodeSpans(packed, heads));
    return heads.map((head, index) => ({ holder, head, spans: spans[index] ?? [] }));
  }

  #packedSpans(id: number): Uint8Array {
    const [row] = this.database.all<{ spans: Uint8Array }>("SELECT spans FROM contents WHERE id = :id", { id });
    return row?.spans ?? new Uint8Array();
  }

  #insert({ holder, shelf, entries }: PlannedBlock, run: number) {
    const heads = entries.map(({ head }) => head);
    const [encodedHeads, encodedSpans] = [encodeHeads(entries), encodeSpans(entries)];
    const [keys, subjects] = [keysOf(heads), subjectsOf(heads)];
    const ofRows = keys.size * ROW_BYTES.key + subjects.length * ROW_BYTES.subject + ROW_BYTES.block;
    const figures = {
      holder,
      shelf,
      run,
      keys: keys.size,
      spans: heads.reduce((sum, { spans }) => sum + spans, 0),
      bytes: encodedHeads.length + encodedSpans.length + ofRows,
      plain_bytes: entries.reduce((sum, entry) => sum + bytesOf(entry), 0),
    };
    const id = this.database.run("INSERT INTO blocks VALUES (NULL, ?, ?, ?, ?, ?, ?, ?)", ...Object.values(figures));
    this.database.run("INSERT INTO contents VALUES (?, ?, ?)", id, encodedHeads, encodedSpans);
    const sql = "INSERT INTO subjects VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)";
    for (const [number, subject] of subjects.entries()) this.database.run(sql, id, number, ...subject);
    return { row: { id, ...figures }, keys };
  }

  #delete({ id, run, shelf }: BlockRow): void {
    if (shelf !== LOOSE) {
      const sql = "DELETE FROM keys WHERE run = ? AND key IN (SELECT value FROM json_each(?)) AND block = ?";
      this.database.run(sql, run, JSON.stringify([...keysOf(this.readHeads(id))]), id);
    }
    this.database.run("DELETE FROM subjects WHERE block = ?", id);
    this.database.run("DELETE FROM contents WHERE id = ?", id);
    this.database.run("DELETE FROM blocks WHERE id = ?", id);
  }

  #count({ holder, shelf, run, keys, spans, bytes }: BlockRow, sign: 1 | -1): void {
    this.spanCount += sign * spans;
    if (shelf === LOOSE) return;
    const ofHolder = this.usage.getOrInsertComputed(holder, () => []);
    ofHolder[shelf] = (ofHolder[shelf] ?? 0) + sign * bytes;
    if (ofHolder.every((each) => each === 0)) this.usage.delete(holder);
    const count = (this.#keysOfRun.get(run) ?? 0) + sign * keys;
    if (count > 0) this.#keysOfRun.set(run, count);
    else this.#keysOfRun.delete(run);
  }
}

/** Some IDs begin with a time, so all digits count. Another trace with the same key only costs the reading of a block. */
function keyOf(traceId: string): number {
  return crc32(traceId) | 0;
}

function keysOf(heads: readonly Head[]): Set<number> {
  const keys = new Set<number>();
  for (const { traceId, causes } of heads) for (const id of [traceId, ...causes]) keys.add(keyOf(id));
  return keys;
}

function keyOfSubject({ project, vmId, group, route, isOfApplication, isCheck }: Head): string {
  return `${project} ${vmId} ${group} ${route} ${isOfApplication} ${isCheck}`;
}

/** Returns the columns of `subjects` from `project` on. */
function subjectsOf(heads: readonly Head[]): (string | number | null)[][] {
  const subjectOf = (head: Head): (string | number)[] => [
    head.project,
    head.vmId,
    head.group,
    head.route,
    Number(head.isOfApplication),
    Number(head.isCheck),
  ];
  return [...Map.groupBy(heads, keyOfSubject).values()].map((alike) => {
    const most = (valueOf: (head: Head) => number): number =>
      alike.reduce((highest, head) => Math.max(highest, valueOf(head)), -Infinity);
    const texts = [...new Set([...new Set(alike.map((head) => head.texts))].flat())].join("\n");
    return [
      ...alike.slice(0, 1).flatMap(subjectOf),
      most(({ isFailed }) => Number(isFailed)),
      most(({ half }) => Number(half !== undefined)),
      -most(({ startTimeMs }) => -startTimeMs),
      most(({ startTimeMs }) => startTimeMs),
      most(durationOf),
      texts.length > MAXIMUM_TEXTS_LENGTH ? null : texts,
    ];
  });
}
