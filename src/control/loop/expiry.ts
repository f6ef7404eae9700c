/**
 * Decides when the leader may delete something because its time is over. No wall clock takes part in that: the one that
 * has dated the beginning may have been behind, and a server that starts cannot tell one that is ahead from an outage.
 * So the leader measures each period on its monotonic clock, and saves the progress for its successor. Time without a
 * leader does not count, so a period can only end late.
 */
import { hash } from "node:crypto";
import type { Clock } from "#base/clock.ts";
import type { MeasuredTime } from "#model/cluster/measured-time.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { measuredTimeKey } from "#store/kv/keys.ts";
import { transactInTerm } from "#store/kv/leader-term.ts";
import { measuredTimeCodec } from "#store/records/codecs.ts";
import { putRecord, readRecord, unchanged } from "#store/writes/transaction-parts.ts";
import { nothingDone, type Reconciler } from "./reconciler.ts";

export interface Period {
  /** It is unique: `the lifetime of VM 1a2b`. */
  readonly subject: string;
  /** It only tells this period from an earlier one of its subject. */
  readonly startTimeMs: number;
  readonly durationMs: number;
}

/** Returns the ms that are left. The period is over if they are not positive. Ask from its beginning, every few minutes. */
export type Expiry = (period: Period) => number;

export interface Timekeeper {
  readonly expiry: Expiry;
  /** The wall clock may be this far ahead, because it has jumped, or the cluster was down. It is infinite if that is unknown. */
  readonly leadMs: () => number;
  /** Saves the progress. */
  readonly reconciler: Reconciler;
}

/** A change of the leader loses at most this much progress. */
const SAVE_INTERVAL_MS = 60_000;
/** Without periods, the record only has the time of day. */
const IDLE_INTERVAL_MS = 300_000;
/** The clock has jumped if it is this far from its last saved time. */
const JUMP_MS = 2 * IDLE_INTERVAL_MS;
/** A clock is believed when it has kept its lead for this long. */
const DOUBT_MS = 7 * 24 * 3_600_000;
/** A period is forgotten if nobody has asked for it during this many saves. */
const MAXIMUM_IDLE_SAVES = 15;
/** They take 700 KiB. Younger ones are saved when there is room. */
const MAXIMUM_SAVED_PERIODS = 32_000;
const KEY_LENGTH = 12;

type SavedClock = Omit<MeasuredTime, "seconds">;

export function createTimekeeper(store: KeyValueStore, clock: Clock): Timekeeper {
  /** Each period has begun before this monotonic time. */
  const measuredPeriods = new Map<string, { beginMs: number; idleSaves: number }>();
  let saved: { readonly clock: SavedClock; readonly isEmpty: boolean; readonly monotonicMs: number } | undefined;
  let nextSaveMs = 0;

  const expiry: Expiry = ({ subject, startTimeMs, durationMs }) => {
    const key = hash("sha256", `${subject} ${startTimeMs}`, "base64url").slice(0, KEY_LENGTH);
    const watch = measuredPeriods.getOrInsert(key, { beginMs: clock.monotonicMs(), idleSaves: 0 });
    watch.idleSaves = 0;
    return watch.beginMs + durationMs - clock.monotonicMs();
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

  function judgeClock({ timeMs, leadMs, jumpTimeMs }: SavedClock): SavedClock {
    const nowMs = Math.round(clock.now());
    const stepMs = nowMs - timeMs;
    if (stepMs > JUMP_MS) return { timeMs: nowMs, leadMs: stepMs, jumpTimeMs: nowMs };
    const restMs = leadMs + (stepMs < -JUMP_MS ? stepMs : 0);
    const doubt = { subject: "the doubt about the clock", startTimeMs: jumpTimeMs, durationMs: DOUBT_MS };
    return { timeMs: nowMs, leadMs: restMs > JUMP_MS && expiry(doubt) > 0 ? restMs : 0, jumpTimeMs };
  }

  const reconciler: Reconciler = {
    name: "time",
    async reconcile({ term }) {
      if (clock.monotonicMs() < nextSaveMs) return nothingDone;
      const isIdle = saved?.isEmpty === true && measuredPeriods.size === 0;
      if (isIdle && clock.monotonicMs() < (saved?.monotonicMs ?? 0) + IDLE_INTERVAL_MS) return nothingDone;
      const previous = await readRecord(store, measuredTimeKey, measuredTimeCodec, { signal: term.signal });
      const stored = previous?.value ?? { seconds: {}, timeMs: Math.round(clock.now()), leadMs: 0, jumpTimeMs: 0 };
      const [seconds, judged] = [merge(stored.seconds), judgeClock(stored)];
      const put = putRecord(measuredTimeKey, measuredTimeCodec, { ...stored, ...judged, seconds });
      if ((await transactInTerm(store, term, [put], [unchanged(measuredTimeKey, previous)])) === undefined)
        return nothingDone;
      saved = { clock: judged, isEmpty: Object.keys(seconds).length === 0, monotonicMs: clock.monotonicMs() };
      nextSaveMs = saved.monotonicMs + SAVE_INTERVAL_MS;
      return nothingDone;
    },
    termEnded() {
      saved = undefined;
      nextSaveMs = 0;
    },
  };

  return { expiry, reconciler, leadMs: () => (saved ? judgeClock(saved.clock).leadMs : Infinity) };
}
