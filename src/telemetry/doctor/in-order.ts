/**
 * Runs generators concurrently, but yields their values in order: all values of the first one as they come, then those
 * of the second, and so on. If the caller stops early, `abandon` is called first, and then all generators end.
 */
export async function* inOrder<T>(
  generators: readonly AsyncGenerator<T, void, void>[],
  abandon: () => void,
): AsyncGenerator<T, void, void> {
  let isDone = false;
  try {
    for (const first of generators.map(readAhead)) {
      for (let item = await first; item !== undefined; item = await item.next) yield item.value;
    }
    isDone = true;
  } finally {
    if (!isDone) abandon();
    await Promise.all(generators.map((generator) => generator.return()));
  }
}

interface Item<T> {
  readonly value: T;
  readonly next: Promise<Item<T> | undefined>;
}

/** Runs a generator to its end without waiting for a reader. Its values form a linked list. */
function readAhead<T>(generator: AsyncGenerator<T, void, void>): Promise<Item<T> | undefined> {
  const item = generator.next().then(({ done, value }) => (done ? undefined : { value, next: readAhead(generator) }));
  // The error is passed to the reader. If the reader has stopped, it is ignored.
  item.catch(() => {});
  return item;
}
