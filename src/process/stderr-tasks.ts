/** Background tasks of the programs that a daemon starts. The daemon reads their stderr. */
import { causeChain } from "#base/errors.ts";
import { createTasks, type Tasks } from "#base/tasks.ts";

/** Stderr may be a file that nobody shortens. */
const MAXIMUM_RECORDS = 100;

export function createStderrTasks(): Tasks {
  let records = 0;
  return createTasks({
    now: Date.now,
    log(_level, message, _task, error) {
      if (++records > MAXIMUM_RECORDS) return;
      const stack = error instanceof Error ? `${error.stack}\n` : "";
      process.stderr.write(`${stack}${[message, ...causeChain(error)].join(": ")}\n`);
    },
  });
}
