/**
 * The VMs of this node. Each VM that is assigned to it, or that it still has data of, has a supervisor. This file
 * follows the assignments and decides which supervisor they belong to.
 *
 * A VM is removed only if its assignment says so. A VM without an assignment is an orphan: the store may be new, or
 * restored from an older backup. Orphans are kept and reported, and their guests keep running.
 */
import { nodeStartRecover } from "#gen/telemetry/spans.ts";
import { momentOf } from "#base/clock.ts";
import { isLive } from "#disks/rules/disk-set.ts";
import { asFormer } from "#model/vm/vm-assignments.ts";
import { isOutdated } from "#model/vm/vm-placement.ts";
import type { VmAssignment, VmStatus } from "#model/vm/vm.ts";
import type { RecoveredMachine } from "#runtime/runtime.ts";
import type { AssignmentEvent } from "./control-plane.ts";
import type { VmGoal } from "./state/plan-vm-step.ts";
import { type FoundOnHost, observeOrphan, restoreObservation } from "./state/restore-observation.ts";
import type { VmEnvironment } from "./vm/vm-environment.ts";
import type { VmObservation } from "./state/vm-observation.ts";
import { createVmSupervisor, type VmSupervisor } from "./vm/vm-supervisor.ts";
import { withMachineVolumes } from "#disks/node/volume-observation.ts";

export interface AssignedVms {
  /** Finds what an earlier daemon left. The first snapshot of assignments decides what happens to it. Resolves with the number of running guests. */
  recover(): Promise<number>;
  follow(event: AssignmentEvent): void;
  get(vmId: string): VmSupervisor | undefined;
  list(): readonly VmSupervisor[];
  /** Stops supervising. Guests keep running. */
  stop(): Promise<void>;
}

export function createAssignedVms(environment: VmEnvironment): AssignedVms {
  const { clock, identity, runtime, vmTelemetry } = environment;
  const { logger, tracing } = vmTelemetry.telemetry;
  const supervisors = new Map<string, VmSupervisor>();
  /** Assignments that wait until the supervisor of the VM's previous placement has ended. */
  const successors = new Map<string, VmAssignment>();
  /** Machines of an earlier daemon, until the first snapshot arrives. */
  const recovered = new Map<string, RecoveredMachine>();
  /** VMs with data on this node, with or without a machine, until the first snapshot arrives. */
  const kept = new Set<string>();

  function followSnapshot(assignments: readonly VmAssignment[], statuses: readonly VmStatus[]): void {
    const statusByVm = new Map(statuses.map((status) => [status.vmId, status]));
    const assignmentByVm = new Map(assignments.map((assignment) => [assignment.vmId, assignment]));
    for (const [vmId, supervisor] of supervisors) {
      supervisor.compare({ assignment: assignmentByVm.get(vmId), status: statusByVm.get(vmId) });
    }
    for (const vmId of supervisors.keys()) if (!assignmentByVm.has(vmId)) release(vmId);
    for (const assignment of assignments) assign(assignment, statusByVm.get(assignment.vmId));
    // A reported orphan may have been removed by hand, which must also be reported.
    for (const status of statuses) if (status.orphan !== undefined) kept.add(status.vmId);
    for (const vmId of kept) if (!supervisors.has(vmId)) keepOrphan(vmId, statusByVm.get(vmId));
    kept.clear();
    recovered.clear();
  }

  function release(vmId: string): void {
    successors.delete(vmId);
    supervisors.get(vmId)?.release();
  }

  /** @param status last status that this node reported for the VM */
  function assign(assignment: VmAssignment, status: VmStatus | undefined): void {
    const { vmId } = assignment;
    const supervisor = supervisors.get(vmId);
    if (supervisor === undefined) adopt(assignment, status);
    else if (!supervisor.assign(assignment)) successors.set(vmId, assignment);
  }

  function adopt(assignment: VmAssignment, status: VmStatus | undefined): void {
    const { vmId } = assignment;
    if (status !== undefined && isOutdated(status, assignment.epoch) && assignment.role !== "former") {
      // The VM has been on another node since. It leaves this one before it comes back.
      const diskSets = assignment.diskSets.filter((set) => !isLive(set));
      adopt({ ...asFormer(assignment), epoch: status.epoch, diskSets }, status);
      assign(assignment, undefined);
      return;
    }
    const restored = restoreObservation(assignment, status, foundOnHost(vmId), momentOf(clock));
    const observation = restored.machine === undefined ? restored : withMachineVolumes(restored, status?.volumes);
    supervise(vmId, { kind: "assigned", assignment }, observation, status);
  }

  function keepOrphan(vmId: string, status: VmStatus | undefined): void {
    logger.warn("found a VM that the cluster has no record of, and kept it; see `blixard trash list`", {
      "blixard.vm.id": vmId,
    });
    supervise(vmId, { kind: "orphaned" }, observeOrphan(foundOnHost(vmId), momentOf(clock)), status);
  }

  function foundOnHost(vmId: string): FoundOnHost {
    const found = recovered.get(vmId);
    if (found === undefined) return { kind: "nothing" };
    return found.kind === "running" ? { kind: "machine", machine: found.machine } : { kind: "exit", exit: found.exit };
  }

  function supervise(vmId: string, goal: VmGoal, observation: VmObservation, reported: VmStatus | undefined): void {
    const onGone = (): void => {
      const { orphan, diskSets = [] } = supervisors.get(vmId)?.status ?? {};
      supervisors.delete(vmId);
      const successor = successors.get(vmId);
      successors.delete(vmId);
      if (successor !== undefined) adopt(successor, undefined);
      // A recovered store has forgotten that this node keeps older disks.
      else if (orphan === undefined && diskSets.some(({ state }) => state === "idle")) keepOrphan(vmId, undefined);
    };
    const known = { vmId, goal, observation, recovered: recovered.get(vmId), reported };
    recovered.delete(vmId);
    supervisors.set(vmId, createVmSupervisor({ environment, ...known, onGone }));
  }

  return {
    async recover() {
      const attributes = { "blixard.node.id": identity.nodeId };
      return tracing.span(nodeStartRecover, { attributes }, async (span) => {
        const guests = await runtime.recover();
        for (const machine of [...guests, ...(await environment.innerVms.recover(guests))])
          recovered.set(machine.vmId, machine);
        for (const vmId of [...recovered.keys(), ...(await runtime.keptVmIds())]) kept.add(vmId);
        const running = [...recovered.values()].filter((machine) => machine.kind === "running").length;
        span.setAttributes({
          "blixard.node.adopted_count": running,
          "blixard.node.exited_count": recovered.size - running,
        });
        return running;
      });
    },
    follow(event) {
      switch (event.kind) {
        case "snapshot":
          return followSnapshot(event.assignments, event.statuses);
        case "assigned":
          return assign(event.assignment, undefined);
        case "withdrawn":
          return release(event.vmId);
      }
    },
    get: (vmId) => supervisors.get(vmId),
    list: () => [...supervisors.values()],
    async stop() {
      await Promise.all([...supervisors.values()].map((supervisor) => supervisor.stop()));
    },
  };
}
