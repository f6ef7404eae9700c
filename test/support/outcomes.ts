/** Returns "fulfilled" for each promise, or the text of its error, so that a failed assertion shows the reason. */
export async function outcomesOf(promises: readonly Promise<unknown>[]): Promise<readonly string[]> {
  const results = await Promise.allSettled(promises);
  return results.map((result) => (result.status === "fulfilled" ? result.status : String(result.reason)));
}
