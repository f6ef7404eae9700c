/** Freezes the file systems of a guest with whichever agent it has. */
import type { GuestChannel } from "../../guest-channel.ts";

/** The guest thaws them by itself after this time. */
const TIMEOUT_MS = 30_000;

/**
 * Does `work` in any case.
 * @param fallback for a guest whose channel cannot freeze
 * @returns whether they were frozen all the time
 */
export async function whileFrozenByAgent(
  guest: Pick<GuestChannel, "freezeFileSystems">,
  fallback: { whileFrozen(work: () => Promise<void>): Promise<boolean> },
  work: () => Promise<void>,
  lifetime: AbortSignal,
): Promise<boolean> {
  const signal = AbortSignal.any([lifetime, AbortSignal.timeout(TIMEOUT_MS)]);
  const frozen = await guest.freezeFileSystems(TIMEOUT_MS, signal).catch(() => undefined);
  if (frozen === undefined) return fallback.whileFrozen(work);
  try {
    await work();
  } catch (error) {
    await frozen.thaw();
    throw error;
  }
  return frozen.thaw();
}
