/** Limits how much work runs at the same time. */

/**
 * Calls `work` for each item, for at most `limit` items at the same time. After a failure, no further items are begun.
 * @throws the first error of `work`, when all calls have ended
 */
export async function forEachConcurrently<T>(
  items: Iterable<T>,
  limit: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const errors: unknown[] = [];
  // All workers share this iterator, so each takes the next item.
  const remaining = Iterator.from(items);
  async function takeItems(): Promise<void> {
    for (let next = remaining.next(); next.done !== true && errors.length === 0; next = remaining.next()) {
      await work(next.value).catch((error: unknown) => errors.push(error));
    }
  }
  await Promise.all(Array.from({ length: limit }, takeItems));
  if (errors.length > 0) throw errors[0];
}
