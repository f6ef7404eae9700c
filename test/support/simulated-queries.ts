/** Adds databases to the stories of `simulated-release.ts`. */
import type { SeededRandom } from "./seeded-random.ts";
import { aGoodRelease, type Behaviour, type Queries, type ReleaseStory } from "./simulated-release.ts";

export const FIND_ORDERS = "SELECT * FROM orders WHERE customer_id = ?";
export const FIND_PRODUCT = "SELECT * FROM products WHERE id = ?";
const ADD_EVENT = "INSERT INTO events (kind, data) VALUES (?)";

/**
 * The canary is as good as the old members. It meets the troubles of `aGoodRelease`, and all that could make its queries
 * look worse. A route and the application may count the same requests, and a worker has none.
 */
export function aGoodReleaseWithDatabase(random: SeededRandom, isInPlace = false): ReleaseStory {
  const story = aGoodRelease(random, !isInPlace);
  const isWorker = random.chance(0.3);
  const sometimes = <T>(value: T): T | undefined => (random.chance(0.4) ? value : undefined);
  const [queriesOfPage, queryMs] = [random.pick([1, 3, 20]), random.pick([0.2, 1])];
  const cacheSeconds = sometimes(random.pick([10, 30, 60, 120]));
  const migrationSeconds = sometimes(random.pick([1, 10, 25])) ?? 0;
  const uniqueViolations = sometimes(random.pick([0.01, 0.3, 0.9])) ?? 0;
  // The new version may be the first that relies on the constraint.
  const isViolationNew = random.chance(0.5);
  const timerSeconds = sometimes(random.pick([5, 30]));
  const outage = sometimes({ start: random.below(300), code: random.pick(["57P03", "53300", "57014", "40P01"]) });
  // A version that replaces its predecessor in place cannot be told from a table that somebody drops meanwhile.
  const dropStart = isInPlace ? undefined : sometimes(random.below(300));
  const batches = Array.from({ length: 6 }, () =>
    sometimes({ start: random.below(400) - 120, seconds: random.pick([20, 60, 240]), badRows: random.pick([0, 0.2]) }),
  );

  function behave(member: number, second: number): Behaviour {
    const isWithin = (start = Infinity, length = 60): boolean => second >= start && second < start + length;
    const shared = isWithin(outage?.start) ? outage?.code : isWithin(dropStart) ? "42P01" : undefined;
    const misses = member === 0 && cacheSeconds !== undefined ? 37 * Math.exp(-second / cacheSeconds) : 0;
    const violations = member === 0 || !isViolationNew ? uniqueViolations : 0;
    const usual: Queries[] = [
      { text: FIND_ORDERS, count: queriesOfPage, eachMs: queryMs, failing: shared ? 1 : 0, errorCode: shared ?? "" },
      { text: FIND_PRODUCT, count: misses, eachMs: queryMs },
      { text: ADD_EVENT, count: 0.5, eachMs: queryMs, failing: violations, errorCode: "23505" },
    ];
    const batch = batches[member];
    const runsBatch = batch !== undefined && isWithin(batch.start, batch.seconds);
    const background: Queries[] = isWorker ? usual : [];
    if (runsBatch) {
      const text = "UPDATE stock SET amount = ? WHERE id = ?";
      background.push({ text, count: 300, eachMs: 3, failing: batch.badRows, errorCode: "22P02" });
    }
    if (member === 0 && second < migrationSeconds)
      background.push({ text: "SELECT * FROM migrations", count: 5, eachMs: 150, failing: 0.6, errorCode: "42P01" });
    if (timerSeconds !== undefined && (second + member) % timerSeconds === 0)
      background.push({
        text: "SELECT * FROM pg_stat_statements",
        count: 1,
        eachMs: 1,
        failing: 1,
        errorCode: "42P01",
      });
    const behaviour = story.behave(member, second);
    return { ...behaviour, medianMs: behaviour.medianMs + (runsBatch ? 5 : 0), ofRequest: usual, background };
  }

  return {
    ...story,
    ...(isInPlace && { canarySeconds: 60, predecessorSeconds: 120 }),
    requestsPerSecond: isWorker ? 0 : Math.min(story.requestsPerSecond, 30),
    sources: random.chance(0.5) ? [...story.sources, "calls"] : ["calls"],
    behave,
  };
}
