/** Lists the actions that a VM's state allows, and their consequences. Pure. */
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";

export type VmActionName = "start" | "resume" | "restart" | "migrate" | "stop" | "delete";

export interface VmAction {
  readonly name: VmActionName;
  readonly title: string;
  /** The confirmation dialog shows this text. It is undefined if nothing can be lost, and then nobody is asked. */
  readonly consequence: string | undefined;
}

const actions: Readonly<Record<VmActionName, VmAction>> = {
  start: { name: "start", title: "Start", consequence: undefined },
  resume: { name: "resume", title: "Resume", consequence: undefined },
  restart: {
    name: "restart",
    title: "Restart",
    consequence: "The guest shuts down and starts again. If it does not react, it is stopped by force.",
  },
  migrate: {
    name: "migrate",
    title: "Move",
    consequence: "The guest moves to the node on which it fits best, and continues there after a short pause.",
  },
  stop: {
    name: "stop",
    title: "Stop",
    consequence: "The guest shuts down. If it does not react, it is stopped by force. The VM keeps its disks.",
  },
  delete: {
    name: "delete",
    title: "Delete",
    consequence:
      "The guest is stopped. Its volumes are detached, and its own persistent disks stay in the trash for a day. Other disks are lost.",
  },
};

/** A VM can be deleted in every state. */
const actionsByState: Readonly<Partial<Record<VmState, readonly VmAction[]>>> = {
  [VmState.STOPPED]: [actions.start],
  [VmState.FAILED]: [actions.start],
  [VmState.PAUSED]: [actions.resume, actions.stop],
  [VmState.RUNNING]: [actions.restart, actions.migrate, actions.stop],
  [VmState.PENDING]: [actions.stop],
  [VmState.SCHEDULED]: [actions.stop],
  [VmState.PREPARING]: [actions.stop],
  [VmState.STARTING]: [actions.stop],
};

export function vmActions({ status, owner }: Vm): readonly VmAction[] {
  const all = [...(actionsByState[status?.state ?? VmState.UNSPECIFIED] ?? []), actions.delete];
  // The group decides how many of its members run.
  return owner?.kind === "group" ? all.filter((action) => action !== actions.stop) : all;
}

/** Returns each action that applies to some of the VMs, with those VMs. The others are left as they are. */
export function actionsOfSeveral(vms: readonly Vm[]): readonly (readonly [VmAction, readonly Vm[]])[] {
  const targets = new Map(Object.values(actions).map((action): [VmAction, Vm[]] => [action, []]));
  for (const vm of vms) for (const action of vmActions(vm)) targets.get(action)?.push(vm);
  return [...targets].filter(([, { length }]) => length > 0);
}
