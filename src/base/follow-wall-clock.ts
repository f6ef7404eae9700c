/** If the difference to the wall clock exceeds this, the clock was set or the machine slept. */
const MAXIMUM_DRIFT_MS = 50;

/**
 * Returns a clock of Unix time with fractions of a ms that advances evenly. It starts from the wall clock, follows the
 * monotonic clock, and is corrected only if the two diverge.
 */
export function followWallClock(readWallMs: () => number, readMonotonicMs: () => number): () => number {
  let offsetMs = readWallMs() - readMonotonicMs();
  return () => {
    const monotonicMs = readMonotonicMs();
    if (Math.abs(readWallMs() - (monotonicMs + offsetMs)) > MAXIMUM_DRIFT_MS) offsetMs = readWallMs() - monotonicMs;
    return monotonicMs + offsetMs;
  };
}
