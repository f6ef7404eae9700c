/** Asks a node which of its background tasks are failing. */
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import type { FailingTask } from "#gen/api/blixard/v1/node_pb.ts";
import type { Tasks } from "#base/tasks.ts";
import { hasRole, type Principal } from "#model/access/principal.ts";
import type { Node } from "#model/cluster/node.ts";
import { taskToMessage } from "#wire/node-message.ts";
import type { UsageHandlerOptions } from "./usage-handler.ts";

export interface TaskSource extends Pick<UsageHandlerOptions, "nodeId" | "nodeClient" | "cache"> {
  readonly tasks: Pick<Tasks, "failing">;
}

const TIMEOUT_MS = 2_000;

/** Undefined if the node is down or does not answer. */
export async function readFailingTasks(
  source: TaskSource,
  node: Node,
  principal: Principal,
  signal: AbortSignal,
): Promise<FailingTask[] | undefined> {
  const tasks = await ask(source, node, signal).catch(() => undefined);
  // Even an error about the node itself may name a VM of any project.
  if (!hasRole(principal, "viewer")) return tasks?.map((task) => ({ ...task, subject: "", vmId: "", error: "" }));
  return tasks?.map((task) => {
    if (task.vmId === "") return task;
    const intent = source.cache.snapshot().intents.get(task.vmId)?.value;
    return { ...task, subject: `VM ${intent === undefined ? task.vmId : `${intent.project}/${intent.name}`}` };
  });
}

async function ask(source: TaskSource, { id, alive }: Node, signal: AbortSignal): Promise<FailingTask[] | undefined> {
  if (id === source.nodeId) return source.tasks.failing().map(taskToMessage);
  if (!alive) return undefined;
  const client = source.nodeClient(MachineService, id, signal);
  return (await client.listFailingTasks({}, { signal, timeoutMs: TIMEOUT_MS })).tasks;
}
