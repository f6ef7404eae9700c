/**
 * The store keeps the old value and the answer of every write for a while, so changing one large record again and again
 * would fill it. Large writes of a project or a node therefore wait for a rate, on each server. They are never refused.
 */
import type { Clock } from "#base/clock.ts";
import { createTokenBucket, type TokenBucket } from "#base/token-bucket.ts";

export const writeLimits = { freeBytes: 4 * 1024, burstBytes: 64 * 2 ** 20, bytesPerSecond: 256 * 1024 } as const;

/** The result counts a write, and returns a promise if it has to wait. */
export function createWriteRates(clock: Clock) {
  const { freeBytes, burstBytes, bytesPerSecond } = writeLimits;
  const rates = new Map<string, TokenBucket>();
  return (writer: string, sizeBytes: number, signal: AbortSignal | undefined): Promise<void> | undefined => {
    const bytes = sizeBytes - freeBytes;
    if (bytes <= 0) return undefined;
    const rate = rates.getOrInsertComputed(writer, () =>
      createTokenBucket(burstBytes, bytesPerSecond, () => clock.monotonicMs()),
    );
    rate.charge(bytes);
    if (rate.waitMs() === 0) return undefined;
    return clock.delay(rate.waitMs(), signal).catch((error: unknown) => {
      // Otherwise, callers that give up could pile up a debt of hours.
      rate.charge(-bytes);
      throw error;
    });
  };
}
