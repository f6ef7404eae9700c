/** The files of all days: it adds spans to that of today, seals their blocks, and removes what is too old or too much. */
import type { Clock } from "#base/clock.ts";
import type { HistoryFolder } from "../history-folder.ts";
import { type BlockRow, DayFile, LOOSE } from "./day-file.ts";
import { type Entry, mergeEntries } from "./entry.ts";
import { cutIntoBlocks, planBlocks, planEviction, shelfOf, shelves, traceKeyOf } from "./shelves.ts";

export type Time = Pick<Clock, "now" | "monotonicMs">;

/** Another format needs another name, so that no version mistakes the files of another for damaged ones. */
const FILE_NAME = /^traces-(\d{4}-\d\d-\d\d)\.db$/;
const DAY_MS = 86_400_000;
/** A file that is too old is hidden at once, but stays this long. The clock may be wrong, and be corrected. */
const EXPIRY_DELAY_MS = 3_600_000;
/** Loose blocks are sealed when they reach one of these. Sealing has them all in memory. */
const SEALING = { plainBytes: 1024 * 1024, blocks: 256, ageMs: 10 * 60_000 };
/** A trace may turn out to be notable after some of its spans were sealed, and more may follow. */
const STRADDLING = { lookups: 256, runs: 2, blocks: 8, remembered: 5000 };
/** Questions must not wait long when the limit was lowered. */
const EVICTIONS_AT_ONCE = 128;

export class TraceFiles {
  readonly #folder: HistoryFolder;
  readonly #clock: Time;
  readonly #retentionMs: number;
  /** The names of all files. One is opened when it is first needed. */
  readonly #files = new Map<string, DayFile | undefined>();
  readonly #expiredSinceMs = new Map<string, number>();
  /** The shelves of the latest notable traces, by their key. */
  readonly #raised = new Map<string, number>();
  #sealedMs: number;

  constructor(folder: HistoryFolder, clock: Time, retentionMs: number) {
    this.#folder = folder;
    this.#clock = clock;
    this.#retentionMs = retentionMs;
    this.#sealedMs = clock.monotonicMs();
    for (const name of folder.list()) if (FILE_NAME.test(name)) this.#files.set(name, undefined);
  }

  /** Returns the files that are not too old, oldest first. */
  current(): DayFile[] {
    return this.#names()
      .filter((name) => !this.#isExpired(name))
      .map((name) => this.#open(name));
  }

  add(entries: readonly Entry[]): void {
    if (entries.length === 0) return;
    const blocks = [...Map.groupBy(entries, ({ holder }) => holder)].flatMap(([holder, own]) =>
      cutIntoBlocks(own).map((some) => ({ holder, shelf: LOOSE, entries: some })),
    );
    this.#open(this.#today()).replace([], blocks);
  }

  seal(): void {
    const isLate = this.#clock.monotonicMs() - this.#sealedMs >= SEALING.ageMs;
    for (const file of this.current()) {
      const isPast = file.database.name !== this.#today();
      const hadLoose = file.loose.size > 0;
      for (let rows; (rows = nextToSeal(file, isLate || isPast)).length > 0;) this.#seal(file, rows);
      if (hadLoose && isPast) file.database.shrink();
    }
    if (isLate) this.#sealedMs = this.#clock.monotonicMs();
  }

  expire(): void {
    for (const name of this.#names()) {
      const nowMs = this.#clock.monotonicMs();
      if (!this.#isExpired(name)) this.#expiredSinceMs.delete(name);
      else if (nowMs - this.#expiredSinceMs.getOrInsert(name, nowMs) >= EXPIRY_DELAY_MS) this.remove(name);
    }
  }

  forgetMissing(): void {
    for (const name of this.#names()) if (!this.#folder.has(name)) this.remove(name);
  }

  usedBytes(): number {
    return this.#names().reduce((sum, name) => sum + this.#open(name).database.usedBytes(), 0);
  }

  /** Takes some steps towards this size. @param onEvicted gets the number of spans that were removed */
  evict(maximumBytes: number, onEvicted: (spans: number) => void): void {
    for (const name of this.#names()) if (this.#isExpired(name)) this.remove(name);
    const changed = new Set<DayFile>();
    let surplusBytes = this.usedBytes() - maximumBytes;
    for (let count = 0; count < EVICTIONS_AT_ONCE && surplusBytes > 0; count++) {
      const victim = this.#nextVictim();
      if (victim === undefined) break;
      victim.file.replace([victim.row], []);
      changed.add(victim.file);
      surplusBytes -= victim.row.bytes;
      onEvicted(victim.row.spans);
    }
    for (const { database, usage, loose } of changed) {
      if (usage.size + loose.size === 0) this.remove(database.name);
      else database.shrink();
    }
  }

  /** Unlike eviction, this needs no free space. Returns the number of its spans, as far as that is known. */
  removeOldest(): number {
    const [oldest] = this.#names();
    if (oldest === undefined) return 0;
    const spans = this.#files.get(oldest)?.spanCount ?? 0;
    this.remove(oldest);
    return spans;
  }

  remove(name: string): void {
    this.#files.get(name)?.database.close();
    this.#files.delete(name);
    this.#expiredSinceMs.delete(name);
    this.#folder.remove(name);
  }

  close(): void {
    for (const file of this.#files.values()) file?.database.close();
  }

  #seal(file: DayFile, loose: readonly BlockRow[]): void {
    const fresh = loose.flatMap((row) => file.readEntries(row));
    const risen = fresh.filter((entry) => this.#raise(entry));
    const earlier = new Map<number, BlockRow>();
    for (const { holder, head } of risen.slice(0, STRADDLING.lookups)) {
      for (const row of file.blocksOf(head.traceId, STRADDLING.runs)) {
        const isLower = row.shelf !== LOOSE && row.shelf < shelves.notable && row.holder === holder;
        if (isLower && earlier.size < STRADDLING.blocks) earlier.set(row.id, row);
      }
    }
    const entries = mergeEntries([...earlier.values().flatMap((row) => file.readEntries(row)), ...fresh]);
    for (const entry of entries) this.#raise(entry);
    file.replace([...earlier.values(), ...loose], planBlocks(entries, this.#raised));
    for (const key of this.#raised.keys()) if (this.#raised.size > STRADDLING.remembered) this.#raised.delete(key);
  }

  /** Returns whether the entry lifts its trace to a higher shelf. */
  #raise(entry: Entry): boolean {
    const shelf = shelfOf(entry.head);
    if (shelf < shelves.notable || shelf <= (this.#raised.get(traceKeyOf(entry)) ?? 0)) return false;
    this.#raised.set(traceKeyOf(entry), shelf);
    return true;
  }

  #nextVictim(): { readonly file: DayFile; readonly row: BlockRow } | undefined {
    const files = this.current();
    const usage = new Map<string, number[]>();
    for (const [holder, own] of files.flatMap((file) => [...file.usage])) {
      const sums = usage.getOrInsertComputed(holder, () => []);
      own.forEach((bytes, shelf) => (sums[shelf] = (sums[shelf] ?? 0) + bytes));
    }
    const plan = planEviction(usage);
    for (const file of files) {
      const row = plan && file.oldestBlock(plan.holder, plan.highestShelf);
      if (row !== undefined) return { file, row };
    }
    return undefined;
  }

  #open(name: string): DayFile {
    const file = this.#files.get(name) ?? new DayFile(this.#folder, name);
    this.#files.set(name, file);
    return file;
  }

  #names(): string[] {
    const names = [...this.#files.keys()].sort();
    // The clock was ahead when such a file was written. As the newest one, it would keep its room for ever.
    const isAhead = (name: string): boolean => name > this.#today();
    return [...names.filter(isAhead), ...names.filter((name) => !isAhead(name))];
  }

  #today(): string {
    return `traces-${new Date(this.#clock.now()).toISOString().slice(0, "yyyy-mm-dd".length)}.db`;
  }

  #isExpired(name: string): boolean {
    return Date.parse(FILE_NAME.exec(name)?.[1] ?? "") + DAY_MS + this.#retentionMs <= this.#clock.now();
  }
}

/** Returns the oldest loose blocks if they are enough for one sealing, or if `takesFew`. */
function nextToSeal({ loose }: DayFile, takesFew: boolean): BlockRow[] {
  const rows: BlockRow[] = [];
  let plainBytes = 0;
  for (const { row } of loose.values()) {
    plainBytes += row.plain_bytes;
    if (rows.push(row) >= SEALING.blocks || plainBytes >= SEALING.plainBytes) return rows;
  }
  return takesFew ? rows : [];
}
