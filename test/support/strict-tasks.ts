/** Background tasks for tests that do not look at telemetry. */
import { createTasks, isBug, type Tasks } from "#base/tasks.ts";

/** A bug in a task fails the test, as an uncaught error. */
export function strictTasks(): Tasks {
  return createTasks({
    now: Date.now,
    log(_level, _message, _task, error) {
      if (!isBug(error)) return;
      queueMicrotask(() => {
        throw error;
      });
    },
  });
}
