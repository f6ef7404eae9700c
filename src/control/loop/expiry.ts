/**
 * Decides when the leader may delete something because its time is over. No wall clock takes part in that: the one that
 * has dated the beginning may have been behind, and a server that starts cannot tell one that is ahead from an outage.
 * So the leader measures each period on its monotonic clock, and saves the progress for its successor. Time without a
 * leader does not count, so a period can only end late.
 *
 * What has only a date, such as a backup, is judged by the wall clock together with all its jumps, which are saved too.
 */
import type { Clock } from "#base/clock.ts";
import { followClock, type MeasuredTime, type Period, type Present, SAVE_INTERVAL_MS } from "#model/measured-time.ts";
import { keyOfPeriod } from "#store/cache/measured-periods.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { measuredTimeKey } from "#store/kv/keys.ts";
import { transactInTerm } from "#store/kv/leader-term.ts";
import { measuredTimeCodec } from "#store/records/codecs.ts";
import { putRecord, readRecord, unchanged } from "#store/writes/transaction-parts.ts";
import { nothingDone, type Reconciler } from "./reconciler.ts";

/** Returns the ms that are left. The period is over if they are not positive. Ask from its beginning, every few minutes. */
export type Expiry = (period: Period) => number;

export interface Timekeeper {
  readonly expiry: Expiry;
  /** Returns undefined until the leader has read what earlier leaders have saved. */
  readonly present: () => Present | undefined;
  /** Saves the progress. */
  readonly reconciler: Reconciler;
}

/** A period is forgotten if nobody has asked for it during this many saves. */
const MAXIMUM_IDLE_SAVES = 15;
/** They take 700 KiB. Younger ones are saved when there is room. */
const MAXIMUM_SAVED_PERIODS = 32_000;

type SavedClock = Omit<MeasuredTime, "seconds">;

export function createTimekeeper(store: KeyValueStore, clock: Clock): Timekeeper {
  /** Each period has begun before this monotonic time. */
  const measuredPeriods = new Map<string, { beginMs: number; idleSaves: number }>();
  let saved: SavedClock | undefined;
  let nextSaveMs = 0;
  /** The daemon has started at this time. Undefined: it has saved since. */
  let startTimeMs: number | undefined = clock.now();

  const expiry: Expiry = (period) => {
    const watch = measuredPeriods.getOrInsert(keyOfPeriod(period), { beginMs: clock.monotonicMs(), idleSaves: 0 });
    watch.idleSaves = 0;
    return watch.beginMs + period.durationMs - clock.monotonicMs();
  };

  /** Adds what earlier leaders have measured, and returns the seconds of all periods that are still asked for. */
  function merge(stored: MeasuredTime["seconds"]): MeasuredTime["seconds"] {
    const nowMs = clock.monotonicMs();
    for (const [key, seconds] of Object.entries(stored)) {
      const watch = measuredPeriods.getOrInsert(key, { beginMs: nowMs, idleSaves: 0 });
      watch.beginMs = Math.min(watch.beginMs, nowMs - seconds * 1000);
    }
    for (const [key, watch] of measuredPeriods) if (++watch.idleSaves > MAXIMUM_IDLE_SAVES) measuredPeriods.delete(key);
    const all = Array.from(
      measuredPeriods,
      ([key, { beginMs }]) => [key, Math.floor((nowMs - beginMs) / 1000)] as const,
    );
    return Object.fromEntries(all.toSorted((left, right) => right[1] - left[1]).slice(0, MAXIMUM_SAVED_PERIODS));
  }

  function judgeClock(last: SavedClock): SavedClock {
    const timeMs = Math.round(clock.now());
    return { timeMs, jumps: followClock(last, timeMs) };
  }

  const reconciler: Reconciler = {
    name: "time",
    async reconcile({ term }) {
      if (clock.monotonicMs() < nextSaveMs) return nothingDone;
      const endTimeMs = Math.floor(clock.now());
      const previous = await readRecord(store, measuredTimeKey, measuredTimeCodec, { signal: term.signal });
      const stored = previous?.value ?? { seconds: {}, timeMs: Math.round(clock.now()), jumps: [] };
      const [seconds, judged] = [merge(stored.seconds), judgeClock(stored)];
      const followsGap = startTimeMs !== undefined && stored.timeMs < startTimeMs;
      const gap = followsGap && { gap: { startTimeMs: stored.timeMs, endTimeMs } };
      const put = putRecord(measuredTimeKey, measuredTimeCodec, { ...stored, ...judged, ...gap, seconds });
      if ((await transactInTerm(store, term, [put], [unchanged(measuredTimeKey, previous)])) === undefined)
        return nothingDone;
      saved = judged;
      startTimeMs = undefined;
      nextSaveMs = clock.monotonicMs() + SAVE_INTERVAL_MS;
      return nothingDone;
    },
    termEnded() {
      saved = undefined;
      nextSaveMs = 0;
    },
  };

  return { expiry, reconciler, present: () => saved && { nowMs: clock.now(), jumps: judgeClock(saved).jumps } };
}
