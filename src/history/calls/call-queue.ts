/** Holds the batches of calls until the files have them. In place of a batch that is lost, the files get a mark later. */
import { addCount } from "#base/maps.ts";
import { isWithinShare } from "#base/shares.ts";
import type { CallBatch } from "#model/calls/call-counts.ts";
import { floorTo, stepMsOf } from "./call-steps.ts";

/** So many series may wait for a disk that is slow. One project gets half. */
const MAXIMUM_WAITING_SERIES = 20_000;
/** The queue holds nothing back when it has so many. */
const ENOUGH_SERIES = 4000;
/** The last batch of a step arrives within this time after its end. */
const LAST_BATCH_MS = 3000;
/** They last for a week of one project. Later losses get no mark. */
const MAXIMUM_MARKS = 10_000;
const MARK_STEP_MS = 60_000;

export interface SentCalls {
  readonly batches: readonly CallBatch[];
  settle(isWritten: boolean): void;
}

export function createCallQueue() {
  const batches: CallBatch[] = [];
  const marks = new Map<string, CallBatch>();
  /** These include what the files have not answered yet. */
  const waiting = { series: 0, seriesOfProject: new Map<string, number>() };

  function count({ project, counted }: CallBatch, sign: 1 | -1): void {
    // A batch without series takes room too.
    waiting.series += sign * (counted.length + 1);
    addCount(waiting.seriesOfProject, project, sign * (counted.length + 1));
  }

  function markLost({ project, timeMs }: CallBatch): void {
    if (marks.size < MAXIMUM_MARKS)
      marks.set(`${Math.floor(timeMs / MARK_STEP_MS)} ${project}`, { project, timeMs, counted: [], losses: 1 });
  }

  return {
    isEmpty: (): boolean => batches.length + marks.size === 0,
    /** Returns false if the batch has no room. */
    add(batch: CallBatch): boolean {
      if (batch.counted.length === 0 && batch.losses === 0) return true;
      if (!isWithinShare(waiting.seriesOfProject.get(batch.project) ?? 0, MAXIMUM_WAITING_SERIES - waiting.series)) {
        markLost(batch);
        return false;
      }
      count(batch, 1);
      batches.push(batch);
      return true;
    },
    /** @param nowMs the batches of the step at this time stay, so that they become one block. Default: none does */
    take(nowMs?: number): SentCalls {
      const stays = ({ timeMs }: CallBatch): boolean =>
        nowMs !== undefined &&
        waiting.series < ENOUGH_SERIES &&
        Math.abs(nowMs - floorTo(0, timeMs)) < stepMsOf(0) + LAST_BATCH_MS;
      const { held = [], counted = [] } = Object.groupBy(batches.splice(0), (batch) =>
        stays(batch) ? "held" : "counted",
      );
      batches.push(...held);
      const all = [...counted, ...marks.values()];
      marks.clear();
      return {
        batches: all,
        settle(isWritten) {
          for (const batch of counted) count(batch, -1);
          if (!isWritten) all.forEach(markLost);
        },
      };
    },
  };
}
