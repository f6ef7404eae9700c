/** Describes the VMs of a service as Compose describes its containers. Pure. */
import { constants } from "node:os";
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";

/** These are the states of Docker's containers. */
export const replicaStates = ["created", "running", "paused", "restarting", "removing", "exited", "dead"] as const;
export type ReplicaState = (typeof replicaStates)[number];

export interface Replica {
  readonly service: StackService;
  /** The name of its VM. Without one, that of the group or the job. */
  readonly name: string;
  readonly state: ReplicaState;
  readonly vm: Vm | undefined;
}

const STATES_OF_VMS: Readonly<Partial<Record<VmState, ReplicaState>>> = {
  [VmState.STARTING]: "running",
  [VmState.RUNNING]: "running",
  [VmState.MIGRATING]: "running",
  [VmState.STOPPING]: "removing",
  [VmState.PAUSED]: "paused",
  [VmState.STOPPED]: "exited",
  [VmState.FAILED]: "exited",
  [VmState.LOST]: "dead",
};
/** As in a shell, the number of a signal is added to this. */
const KILLED = 128;

/** A stopped group and a job that has ended have no VM. Each has one entry, as their containers would. */
export function replicasOf(service: StackService): readonly Replica[] {
  const { state = "absent", vms = [], wantedCount = 0 } = service.status ?? {};
  if (state === "absent") return [];
  if (vms.length === 0) {
    const hasEnded =
      ["stopped", "completed", "failed"].includes(state) && (service.kind === "job" || wantedCount === 0);
    return [{ service, name: service.object, state: hasEnded ? "exited" : "created", vm: undefined }];
  }
  return vms
    .toSorted((one, other) => (one.name < other.name ? -1 : 1))
    .map((vm) => ({ service, name: vm.name, state: isStoppedIn(vm, service) ? "exited" : stateOf(vm), vm }));
}

/** A user has stopped its program, or it has none. The VM may run the others. */
export function isStoppedIn(vm: Vm, service: Pick<StackService, "program">): boolean {
  return vm.stoppedPrograms.includes(service.program || MAIN_PROGRAM) || !hasProgramIn(vm, service);
}

/** A service with a count of 0 belongs to the VM that has its volume, but is no program of it. */
export function hasProgramIn({ spec }: Vm, { program }: Pick<StackService, "program">): boolean {
  return program === "" || spec?.programs.some(({ name }) => name === program) !== false;
}

function stateOf({ status }: Vm): ReplicaState {
  return status?.nextRestartTime === undefined
    ? (STATES_OF_VMS[status?.state ?? VmState.PENDING] ?? "created")
    : "restarting";
}

/** A guest that has crashed has no code of its own. */
export function exitCodeOfVm({ status }: Vm): number {
  const { exitCode, signal = "", requested, cause } = status?.lastExit ?? {};
  const number = Object.entries(constants.signals).find(([name]) => name === signal)?.[1];
  if (number !== undefined) return KILLED + number;
  return exitCode ?? (cause === undefined || requested === true || cause === "shutdown" ? 0 : 1);
}

/** It has passed its check, and also that of each service that selects it. */
export function isHealthy({ vm }: Replica): boolean {
  const { state, checks = [] } = vm?.status ?? {};
  return (state === VmState.RUNNING || state === VmState.MIGRATING) && checks.every(({ passing }) => passing);
}

/** It runs, or should. Docker would leave out one that has not started, but here that can take long and has a reason. */
export function isActive({ service, state }: Replica): boolean {
  return state !== "exited" && service.status?.state !== "idle";
}

/**
 * Returns all replicas that run, those that serve first, or only the one with the index.
 * @throws BlixardError VM_STATE_CONFLICT if there is none
 */
export function requireRunning(service: StackService, index?: number): readonly [Replica, ...Replica[]] {
  const all = replicasOf(service);
  const [first, ...others] = (index ? all.slice(index - 1, index) : all)
    .filter(({ state }) => state === "running")
    .toSorted((one, other) => Number(isHealthy(other)) - Number(isHealthy(one)));
  if (first !== undefined) return [first, ...others];
  const what = index ? `replica ${index} of service "${service.name}"` : `service "${service.name}"`;
  throw new BlixardError("VM_STATE_CONFLICT", `${what} is not running`, {
    hint: "`blixard compose ps --all` shows what runs, and `blixard compose up -d` starts it.",
  });
}

/** Services that share a VM have the same one. It is also the name of their log. */
export function runnerOf({ kind, object }: Pick<StackService, "kind" | "object">): string {
  return `${kind}/${object}`;
}
