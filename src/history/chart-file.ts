/**
 * The charts of all VMs, services and the node. A point has the sums of one step, and each number is added to a point of
 * every resolution, so nothing has to be thinned out later.
 *
 * The points are ordered by time, and not by series. So a write changes a few pages, and not one for each VM.
 */
import { itemsOfLargestHolder } from "#base/shares.ts";
import {
  type ChartPoint,
  type ChartSeries,
  chartResolutions,
  usageResolutionFor,
  usageStepTimes,
} from "#model/usage.ts";
import { Database } from "./database.ts";
import type { HistoryFolder } from "./history-folder.ts";

export const CHART_FILE = "charts.db";

const SCHEMA = `
  CREATE TABLE IF NOT EXISTS series (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE, project TEXT, last_hour INTEGER);
  CREATE TABLE IF NOT EXISTS points (
    step_ms INTEGER, step INTEGER, series INTEGER, sums TEXT, PRIMARY KEY (step_ms, step, series)
  ) WITHOUT ROWID;
`;
const HOUR_MS = 3_600_000;
/** More than one for each new step, so that a pause is made up for. A clock that is far ahead still deletes only a few. */
const EXPIRING_STEPS = 3;
/** Each eviction reads all points, so it takes this share of a project's series at once. */
const EVICTED_SHARE = 0.2;
const DIGITS = 12;

export type SeriesPoint = ChartPoint & { readonly series: ChartSeries };

export class ChartFile {
  readonly database: Database;

  constructor(folder: HistoryFolder) {
    this.database = new Database(folder, CHART_FILE, SCHEMA);
  }

  add(points: readonly SeriesPoint[], nowMs: number): void {
    this.database.transaction(() => {
      for (const own of Map.groupBy(points, ({ series }) => series.name).values()) {
        const id = own[0] === undefined ? 0 : this.#idOf(own[0].series, nowMs);
        for (const { stepMs, keptMs } of chartResolutions) {
          const kept = own.filter(({ timeMs }) => timeMs + stepMs > nowMs - keptMs);
          for (const [step, some] of Map.groupBy(kept, ({ timeMs }) => Math.floor(timeMs / stepMs))) {
            this.#addToPoint({ stepMs, step, id }, some, Math.floor((nowMs - keptMs) / stepMs));
          }
        }
      }
    });
  }

  /** Returns the oldest point first, and leaves out steps that have none. */
  read(name: string, historyMs: number, nowMs: number): ChartPoint[] {
    const { stepMs } = usageResolutionFor(historyMs);
    const steps = JSON.stringify(usageStepTimes(historyMs, nowMs).map((timeMs) => timeMs / stepMs));
    const sql = `SELECT step, sums FROM points WHERE step_ms = :stepMs AND step IN (SELECT value FROM json_each(:steps))
      AND series = (SELECT id FROM series WHERE name = :name) ORDER BY step`;
    const rows = this.database.all<{ step: number; sums: string }>(sql, { stepMs, steps, name });
    return rows.map(({ step, sums }) => ({ timeMs: step * stepMs, sums: this.#parse(sums) }));
  }

  /**
   * The project with the most series loses those that have been quiet longest, which are usually of deleted VMs. Returns
   * the number of their points.
   */
  evict(): number {
    const all = this.database.all<{ id: number; project: string }>(
      "SELECT id, project FROM series ORDER BY last_hour, id",
    );
    const own = itemsOfLargestHolder(all, ({ project }) => project);
    const ids = own.slice(0, Math.ceil(own.length * EVICTED_SHARE)).map(({ id }) => id);
    const count = "SELECT count(*) AS points FROM points WHERE series IN (SELECT value FROM json_each(:ids))";
    const [{ points } = { points: 0 }] = this.database.all<{ points: number }>(count, { ids: JSON.stringify(ids) });
    this.database.transaction(() => {
      this.database.run("DELETE FROM points WHERE series IN (SELECT value FROM json_each(?))", JSON.stringify(ids));
      this.database.run("DELETE FROM series WHERE id IN (SELECT value FROM json_each(?))", JSON.stringify(ids));
    });
    this.database.shrink();
    return points;
  }

  #idOf({ name, project }: ChartSeries, nowMs: number): number {
    const hour = Math.floor(nowMs / HOUR_MS);
    const [known] = this.database.all<{ id: number; last_hour: number }>("SELECT * FROM series WHERE name = :name", {
      name,
    });
    if (known === undefined) return this.database.run("INSERT INTO series VALUES (NULL, ?, ?, ?)", name, project, hour);
    if (known.last_hour !== hour) this.database.run("UPDATE series SET last_hour = ? WHERE id = ?", hour, known.id);
    return known.id;
  }

  #addToPoint(
    key: { readonly stepMs: number; readonly step: number; readonly id: number },
    points: readonly ChartPoint[],
    oldestStep: number,
  ): void {
    const { stepMs, step, id } = key;
    const sql = "SELECT sums FROM points WHERE step_ms = :stepMs AND step = :step AND series = :id";
    const [known] = this.database.all<{ sums: string }>(sql, key);
    if (known === undefined) this.#expireIfNew(stepMs, step, oldestStep);
    const sums = known === undefined ? [] : this.#parse(known.sums);
    for (const point of points)
      for (const [index, value] of point.sums.entries()) sums[index] = (sums[index] ?? 0) + value;
    const text = JSON.stringify(sums.map((sum) => (Number.isFinite(sum) ? Number(sum.toPrecision(DIGITS)) : 0)));
    this.database.run("INSERT OR REPLACE INTO points VALUES (?, ?, ?, ?)", stepMs, step, id, text);
  }

  #expireIfNew(stepMs: number, step: number, oldestStep: number): void {
    const sql = "SELECT 1 FROM points WHERE step_ms = :stepMs AND step = :step LIMIT 1";
    if (this.database.all(sql, { stepMs, step }).length > 0) return;
    const removeOldest = `DELETE FROM points WHERE step_ms = ?1
      AND step = (SELECT min(step) FROM points WHERE step_ms = ?1 AND step < ?2)`;
    for (let count = 0; count < EXPIRING_STEPS; count++) this.database.run(removeOldest, stepMs, oldestStep);
  }

  #parse(text: string): number[] {
    return this.database.decode(() => (JSON.parse(text) as unknown[]).map(Number));
  }
}
