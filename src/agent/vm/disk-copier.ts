/**
 * Keeps a copy of a VM's disks on a second node while its guest runs (`disk-copy.ts` has the rules).
 *
 *   assignment with a copy + machine ─► copy everything ─► store "complete" ─► watch ─(no answer)─► store "ended" ─► end
 *
 * Before the guest writes without a copy, the store must have confirmed that none counts as complete. Until then, its
 * writes wait, or it does not start. If the node cannot reach the store, the guardian ends the guest at its deadline.
 */
import { vmDiskCopyComplete, vmDiskCopyEnded } from "#gen/telemetry/events.ts";
import { vmCopy } from "#gen/telemetry/spans.ts";
import { type DiskCopyChange, diskCopyOfSender } from "#model/vm/disk-copy.ts";
import { BlixardError, causeChain } from "#base/errors.ts";
import type { VmAssignment, VmDiskCopy } from "#model/vm/vm.ts";
import { backoffMs, pause, succeeds } from "#base/waiting.ts";
import type { Machine } from "#runtime/runtime.ts";
import type { VmEnvironment } from "./vm-environment.ts";
import { ownTrace } from "./vm-operation.ts";

export interface DiskCopier {
  /** Call this after each change of the assignment or the machine. */
  follow(assignment: VmAssignment | undefined, machine: Machine | undefined): void;
  /**
   * From then on, no copy counts as complete, so the guest may write here alone.
   * @throws BlixardError VM_NOT_ON_NODE if the VM has another node; the reason of `signal`
   */
  forgetCopies(assignment: VmAssignment, reason: string, signal: AbortSignal): Promise<void>;
  /** Does `work`, which QEMU refuses while it copies disks. Another copy begins afterwards. */
  without<T>(reason: string, work: () => Promise<T>): Promise<T>;
}

interface Task {
  readonly assignment: VmAssignment;
  readonly copy: VmDiskCopy;
  readonly machine: Machine;
}

const RETRY = { initialMs: 50, maximumMs: 2_000 };

/** @param stopped aborted when the daemon stops. The copy continues with the next one */
export function createDiskCopier(environment: VmEnvironment, stopped: AbortSignal): DiskCopier {
  const { clock, peerNodes, vmTelemetry } = environment;
  const { telemetry } = vmTelemetry;
  let assignment: VmAssignment | undefined;
  let machine: Machine | undefined;
  let task: Task | undefined;
  let over = new AbortController();
  /** All work on the machine's copies, one after the other. */
  let last: Promise<void> = Promise.resolve();
  /** Copies up to this epoch have ended, although an assignment may still contain them. */
  let endedEpoch = 0;
  let pauses = 0;

  function plan(): Task | undefined {
    const copy = assignment === undefined ? undefined : diskCopyOfSender(assignment);
    if (assignment === undefined || machine === undefined || copy === undefined) return undefined;
    return copy.epoch > endedEpoch && pauses === 0 ? { assignment, copy, machine } : undefined;
  }

  function update(isNewMachine = false): void {
    const wanted = plan();
    const isSame = wanted?.copy.epoch === task?.copy.epoch && wanted?.machine === task?.machine;
    if (isSame && (wanted !== undefined || !isNewMachine)) return;
    over.abort(new BlixardError("CANCELLED", "the copy is not needed any more"));
    over = new AbortController();
    const signal = AbortSignal.any([over.signal, stopped]);
    task = wanted;
    last = wanted === undefined ? endAfter(last, machine) : keepAfter(last, wanted, signal);
  }

  async function keepAfter(previous: Promise<void>, wanted: Task, signal: AbortSignal): Promise<void> {
    await previous;
    if (!signal.aborted) await keep(wanted, signal);
  }

  /** The store has ended the copy, or an earlier daemon did. */
  async function endAfter(previous: Promise<void>, target: Machine | undefined): Promise<void> {
    await previous;
    if (target !== undefined && target === machine) await endJobs(target);
  }

  /** The guest writes here alone from then on. Never rejects. */
  async function endJobs(target: Machine): Promise<void> {
    try {
      await target.diskCopy.end();
    } catch (error) {
      if (machine !== target || stopped.aborted) return;
      const message =
        "the hypervisor does not end the copy of a VM's disks, so the guest would wait forever; killing it";
      telemetry.logger.error(message, { "blixard.vm.id": target.vmId }, error);
      await succeeds(target.shutdown({ timeoutMs: 0, force: true }));
    }
  }

  /** Never rejects. */
  async function keep(current: Task, signal: AbortSignal): Promise<void> {
    const { copy, machine: target } = current;
    const attributes = { ...vmTelemetry.identify(current.assignment), "blixard.vm.target_node": copy.toNodeId };
    const name = current.assignment.vmName;
    async function reportComplete(until: AbortSignal): Promise<void> {
      if (!(await ask(target.vmId, { kind: "complete", epoch: copy.epoch }, until))) {
        throw new BlixardError("VM_STATE_CONFLICT", "the copy is not needed any more");
      }
      const message = `${copy.toNodeId} has a complete copy of the disks of VM ${name}`;
      telemetry.logger.event(vmDiskCopyComplete, message, attributes);
    }
    try {
      const connect = peerNodes.connect(target.vmId, copy);
      await telemetry.tracing.span(vmCopy, { attributes, ...ownTrace(current.assignment) }, () =>
        target.diskCopy.begin(copy.epoch, connect, signal),
      );
      // The limit for waiting writes also holds while the store does not accept the copy.
      const failed = new AbortController();
      const either = AbortSignal.any([signal, failed.signal]);
      await Promise.all([target.diskCopy.keep(either), reportComplete(either)]).finally(() => failed.abort());
    } catch (error) {
      const reason = causeChain(error).join(": ");
      // If the signal is aborted, what follows decides about the jobs.
      if (signal.aborted || !(await succeeds(forgetCopies(current.assignment, reason, signal, true)))) return;
      await endJobs(target);
      const message = `the copy of the disks of VM ${name} on ${copy.toNodeId} has ended: ${reason}`;
      telemetry.logger.event(vmDiskCopyEnded, message, attributes);
    }
  }

  async function forgetCopies(
    from: VmAssignment,
    reason: string,
    signal: AbortSignal,
    hasFailed = false,
  ): Promise<void> {
    if (from.spec.diskCopies === 1) return;
    const known = assignment?.diskCopy?.epoch ?? 0;
    if (!(await ask(from.vmId, { kind: "ended", epoch: from.epoch, reason, hasFailed }, signal))) {
      throw new BlixardError("VM_NOT_ON_NODE", `VM ${from.vmName} has another node now`);
    }
    endedEpoch = Math.max(endedEpoch, known);
  }

  /** Repeats the request until there is an answer. */
  async function ask(vmId: string, change: DiskCopyChange, signal: AbortSignal): Promise<boolean> {
    for (let failures = 0; ; failures++) {
      signal.throwIfAborted();
      try {
        return await environment.changeDiskCopy(vmId, change);
      } catch (error) {
        if (failures === 3) {
          const message = "cannot store the state of a disk copy; writes of the guest may wait";
          telemetry.logger.warn(message, { "blixard.vm.id": vmId }, error);
        }
      }
      await pause(clock, backoffMs(failures, RETRY), signal);
    }
  }

  return {
    follow(nextAssignment, nextMachine) {
      if (nextAssignment === assignment && nextMachine === machine) return;
      const isNewMachine = nextMachine !== machine && nextMachine !== undefined;
      assignment = nextAssignment;
      machine = nextMachine;
      if (assignment === undefined || assignment.spec.diskCopies > 1) update(isNewMachine);
    },
    forgetCopies,
    async without(reason, work) {
      if (assignment === undefined || assignment.spec.diskCopies === 1) return work();
      await forgetCopies(assignment, reason, stopped);
      pauses++;
      update();
      await last;
      try {
        return await work();
      } finally {
        pauses--;
        update();
      }
    },
  };
}
