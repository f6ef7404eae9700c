/** Gives up a peer that is silent, but not one whose answer this process was too busy to read. */

const STEPS = 8;

/**
 * Calls back after this process has listened for `limitMs`. A plain timer would end first after a pause of the process,
 * and a handshake needs several turns. So the time is counted in steps, and a pause of any length is one of them.
 * @returns a function that cancels it
 */
export function afterSilence(limitMs: number, giveUp: () => void): () => void {
  let steps = 0;
  const timer = setInterval(() => {
    if (++steps < STEPS) return;
    clearInterval(timer);
    giveUp();
  }, limitMs / STEPS).unref();
  return () => clearInterval(timer);
}
