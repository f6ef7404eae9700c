/** Reports the background tasks of a node with its metrics and its log. */
import { nodeTaskFailing, nodeTaskFailures } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import type { TaskName } from "#base/task-names.ts";
import { createTasks, type Tasks } from "#base/tasks.ts";
import type { Logger, Metrics, Tracing } from "./port.ts";

export interface ReportedTasksOptions {
  readonly metrics: Metrics;
  readonly clock: Pick<Clock, "now">;
  readonly logger: (name: TaskName) => Logger;
  readonly tracing: () => Tracing;
}

export function createReportedTasks({ metrics, clock, logger, tracing }: ReportedTasksOptions): Tasks {
  return createTasks({
    now: () => clock.now(),
    log(level, message, { name, vmId, subject }, error) {
      const attributes = { "blixard.task.name": name, "blixard.task.subject": subject, "blixard.vm.id": vmId };
      logger(name)[level](message, attributes, error);
    },
    countersOf: (name) => ({
      failures: metrics.bind(nodeTaskFailures, { "blixard.task.name": name }),
      failing: metrics.bind(nodeTaskFailing, { "blixard.task.name": name }),
    }),
    detach: (work) => tracing().run(undefined, work),
  });
}
