/** Takes the first message from a stream, or puts one in front of it. */

/** `first` is undefined if the stream is empty. `rest` has no `return`, so one loop can stop, and another one go on. */
export async function splitFirst<T>(stream: AsyncIterable<T>) {
  const iterator = stream[Symbol.asyncIterator]();
  const next = await iterator.next();
  const rest: AsyncIterableIterator<T> = { next: () => iterator.next(), [Symbol.asyncIterator]: () => rest };
  return { first: next.done === true ? undefined : next.value, rest };
}

export async function* streamOf<T>(first: T, rest: AsyncIterable<T> | readonly T[] = []): AsyncGenerator<T> {
  yield first;
  yield* rest;
}
