/** Lists the actions that a VM's state allows, and their consequences. Pure. */
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { keptDisk } from "#model/vm/vm-spec.ts";
import { vmSpecFromMessage } from "#wire/vm-spec-codec.ts";
import { countText } from "./counts.ts";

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
    consequence: "The guest is stopped, and its volumes are detached.",
  },
};

/** The state never forbids a deletion. */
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

export interface Surroundings {
  readonly clusterHasOneNode: boolean;
}

/** Leaves out what the cluster would refuse. */
export function vmActions({ status, owner, spec }: Vm, { clusterHasOneNode }: Surroundings): readonly VmAction[] {
  const refused = [
    // The group decides how many of its members run.
    owner?.kind === "group" && actions.stop,
    clusterHasOneNode && actions.migrate,
    spec?.protect === true && actions.delete,
  ];
  const all = [...(actionsByState[status?.state ?? VmState.UNSPECIFIED] ?? []), actions.delete];
  return all.filter((action) => !refused.includes(action));
}

/** Returns each action that applies to some of the VMs, with those VMs. The others are left as they are. */
export function actionsOfSeveral(
  vms: readonly Vm[],
  surroundings: Surroundings,
): readonly (readonly [VmAction, readonly Vm[]])[] {
  const targets = new Map(Object.values(actions).map((action): [VmAction, Vm[]] => [action, []]));
  for (const vm of vms) for (const action of vmActions(vm, surroundings)) targets.get(action)?.push(vm);
  return [...targets].filter(([, { length }]) => length > 0);
}

/** The cluster answers when it has stored a request, and acts afterwards. */
export function requestedText({ title }: VmAction, vm: Vm): string {
  return `The cluster has accepted the request to ${title.toLowerCase()} ${vm.name}.`;
}

export function staysInTrash({ spec }: Vm): boolean {
  return spec !== undefined && keptDisk(vmSpecFromMessage(spec)) !== undefined;
}

/** Only a deletion differs between VMs: some can be restored, and others cannot. */
export function consequenceOf({ name, consequence }: VmAction, vms: readonly Vm[]): string | undefined {
  if (name !== "delete") return consequence;
  const lostCount = vms.filter((vm) => !staysInTrash(vm)).length;
  const kept = "own persistent disks stay in the trash for a day. Other disks are lost.";
  if (lostCount === 0) return `${consequence} Its ${kept}`;
  if (lostCount === vms.length) return `${consequence} It has no persistent disk of its own, so it is gone for good.`;
  return `${consequence} ${countText(lostCount, "VM has", "VMs have")} no persistent disk, and will be gone for good. The others' ${kept}`;
}

/** Undefined: a snapshot can be taken. */
export function whyNoSnapshot(vm: Vm): string | undefined {
  const { name, spec, imageDiskBytes, volumes, status, needsItsDisks, effectiveDiskCopies } = vm;
  if (imageDiskBytes === 0n && !spec?.disks.length && volumes.length === 0)
    return `${name} has no disk that a snapshot could save.`;
  if (!needsItsDisks && effectiveDiskCopies <= 1)
    return `${name} may start on another node without its disks, so it can have no snapshots. \`--on-node-loss hold\` changes that.`;
  return status?.nodeId ? undefined : `${name} gets its disks when it starts for the first time.`;
}

export function canRestoreSnapshot({ status }: Vm): boolean {
  return status?.state === VmState.STOPPED || status?.state === VmState.FAILED;
}
