/**
 * Reads, decides, and writes if nothing has changed meanwhile. Repeats this until it succeeds.
 *
 * Attempts with an unknown outcome (STORE_OUTCOME_UNKNOWN) are repeated too. This is safe because an attempt finds its
 * own earlier write (by operation ID or key), and because every write compares what was read, so at most one of several
 * copies takes effect.
 */
import { BlixardError, type ErrorCode, toBlixardError, withContext } from "#base/errors.ts";

const MAXIMUM_CONFLICTS = 32;
const MAXIMUM_UNKNOWN_OUTCOMES = 3;

/**
 * Returns the first defined value of `attempt`. It returns undefined if a comparison failed.
 * @throws BlixardError STORE_CONFLICT after 32 conflicts; errors of `attempt`
 */
export async function settle<T>(what: string, attempt: () => Promise<{ readonly value: T } | undefined>): Promise<T> {
  let conflicts = 0;
  let unknownOutcomes = 0;
  while (conflicts < MAXIMUM_CONFLICTS) {
    try {
      const settled = await attempt();
      if (settled !== undefined) return settled.value;
      conflicts++;
    } catch (error) {
      const isUnknown = toBlixardError(error).code === "STORE_OUTCOME_UNKNOWN";
      if (!isUnknown || ++unknownOutcomes >= MAXIMUM_UNKNOWN_OUTCOMES) throw inWords(what, error);
    }
  }
  throw new BlixardError("STORE_CONFLICT", `cannot ${what}: others changed it ${conflicts} times meanwhile`, {
    hint: "Try again.",
  });
}

const troubles: Partial<Record<ErrorCode, (what: string) => string>> = {
  STORE_UNAVAILABLE: (what) => `cannot ${what}: the store does not answer`,
  QUORUM_LOST: (what) => `cannot ${what}: the servers of the cluster have lost their quorum`,
  STORE_FULL: (what) => `cannot ${what}: the store is full`,
  STORE_OUTCOME_UNKNOWN: (what) => `the store did not confirm the request to ${what}`,
};

/** Users know what they requested, but not which record was involved. */
function inWords(what: string, error: unknown): unknown {
  const describe = error instanceof BlixardError ? troubles[error.code] : undefined;
  return describe === undefined ? error : withContext(error, describe(what));
}
