/** Leaders have measured this on their monotonic clocks (`control/loop/expiry.ts`). */
export interface MeasuredTime {
  /** Each period has lasted at least this long. The keys are hashes. */
  readonly seconds: Readonly<Record<string, number>>;
  /** The leader's wall clock showed this when it wrote the record. */
  readonly timeMs: number;
  /** That clock may be this far ahead, because it has jumped at `jumpTimeMs`. */
  readonly leadMs: number;
  readonly jumpTimeMs: number;
}
