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
  async function takeItems(first: IteratorResult<T>): Promise<void> {
    for (let next = first; next.done !== true && errors.length === 0; next = remaining.next()) {
      await work(next.value).catch((error: unknown) => errors.push(error));
    }
  }
  // Most calls have few items or none, so a worker only starts if there is an item for it.
  const workers: Promise<void>[] = [];
  while (workers.length < limit) {
    const first = remaining.next();
    if (first.done === true) break;
    workers.push(takeItems(first));
  }
  await Promise.all(workers);
  if (errors.length > 0) throw errors[0];
}
