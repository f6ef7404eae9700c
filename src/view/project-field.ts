/** Fills in the project of requests, for clients. Only the first message of a stream has one. */
import type { Interceptor } from "@connectrpc/connect";

/** A request that names a project keeps it. */
export function fillProject(project: string): Interceptor {
  const fill = <T extends object>(message: T): T =>
    "project" in message && message.project === "" ? { ...message, project } : message;

  async function* fillFirst<T extends object>(messages: AsyncIterable<T>): AsyncGenerator<T> {
    let isFirst = true;
    for await (const message of messages) {
      yield isFirst ? fill(message) : message;
      isFirst = false;
    }
  }

  return (next) => (request) =>
    next(
      request.stream
        ? { ...request, message: fillFirst(request.message) }
        : { ...request, message: fill(request.message) },
    );
}
