/**
 * Keeps a copy of a VM's disks on a second node while its guest runs (`disk-copy.ts` has the rules).
 *
 *   assignment with a copy + machine ─► send what differs ─► store "complete" ─► watch ─(no answer)─► store "ended" ─► end
 *
 * A guest that has shut down or rebooted cleanly continues its copy. Before a guest writes without a copy, the store must
 * have confirmed that none counts as complete. Until then, its writes wait, or it does not start.
 * If the node cannot reach the store, the guardian ends the guest at its deadline.
 */
import { vmDiskCopyComplete, vmDiskCopyEnded } from "#gen/telemetry/events.ts";
import { vmCopy } from "#gen/telemetry/spans.ts";
import { type DiskCopyChange, outgoingCopyOf } from "#model/vm/disk-copy.ts";
import { BlixardError, causeChain, toBlixardError } from "#base/errors.ts";
import { hasDifferences } from "#model/vm/vm-disk-sets.ts";
import type { VmDiskCopy } from "#model/vm/vm-placement.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import { succeeds } from "#base/waiting.ts";
import type { CopyAtRest, CopyRoute, Machine } from "#runtime/runtime.ts";
import { type CopiedMachine, createDiskScrubber } from "./disk-scrubber.ts";
import type { VmEnvironment } from "./vm-environment.ts";
import { ownTrace } from "./vm-operation.ts";

export interface DiskCopier {
  /** Call this after each change of the assignment or the machine. */
  follow(assignment: VmAssignment | undefined, machine: Machine | undefined): void;
  /**
   * Call this before each launch.
   * @returns the copy that the guest continues. Undefined: none counts as complete, so it may write here alone
   * @throws BlixardError VM_NOT_ON_NODE if the VM has another node; the reason of `signal`
   */
  prepareLaunch(assignment: VmAssignment, signal: AbortSignal): Promise<CopyAtRest | undefined>;
  /** Does `work`, which QEMU refuses while it copies disks. Another copy begins afterwards. */
  without<T>(reason: string, work: () => Promise<T>): Promise<T>;
  /** Ends the present copy. Another one begins afterwards. */
  end(reason: string): Promise<void>;
  /** Undefined: no copy is known to be complete. */
  readonly completeCopy: CopyRoute | undefined;
}

const RETRY = { initialMs: 50, maximumMs: 2_000 };

/** How this node reaches the copy on another one. */
export function routeTo(
  { peerNodes }: Pick<VmEnvironment, "peerNodes">,
  vmId: string,
  copy: Pick<VmDiskCopy, "epoch" | "toNodeId" | "toAddress">,
): CopyRoute {
  const host = copy.toAddress.replace(/:\d+$/, "").replace(/^\[(.*)\]$/, "$1");
  return { epoch: copy.epoch, nodeId: copy.toNodeId, host, connect: peerNodes.connect(vmId, copy) };
}

/** @param stopped aborted when the daemon stops. The copy continues with the next one */
export function createDiskCopier(environment: VmEnvironment, stopped: AbortSignal): DiskCopier {
  const { clock, vmTelemetry } = environment;
  const { telemetry } = vmTelemetry;
  let assignment: VmAssignment | undefined;
  let machine: Machine | undefined;
  let task: CopiedMachine | undefined;
  let over = new AbortController();
  /** All work on the machine's copies, one after the other. */
  let last: Promise<void> = Promise.resolve();
  /** Copies up to this epoch have ended, although an assignment may still contain them. */
  let endedEpoch = 0;
  /** The machine that has last written to a copy, unless that has failed. */
  let writer: Machine | undefined;
  let pauses = 0;
  const scrubber = createDiskScrubber(environment, ask);

  function plan(): CopiedMachine | undefined {
    const copy = assignment === undefined ? undefined : outgoingCopyOf(assignment);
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
    const work = (): Promise<void> =>
      wanted === undefined ? endAfter(last, machine) : keepAfter(last, wanted, signal);
    last = telemetry.tasks.run({ name: "disk_copy", vmId: assignment?.vmId, signal }, work).ended;
  }

  async function keepAfter(previous: Promise<void>, wanted: CopiedMachine, signal: AbortSignal): Promise<void> {
    await previous;
    if (!signal.aborted) await keep(wanted, signal);
  }

  /** The store has ended the copy, or an earlier daemon did. */
  async function endAfter(previous: Promise<void>, target: Machine | undefined): Promise<void> {
    await previous;
    if (target === undefined || target !== machine) return;
    // With one copy, there is only that of a move which an earlier daemon began.
    if (assignment?.spec.diskCopies !== 1 || (await target.diskCopy.wasBegun().catch(() => false)))
      await endJobs(target);
  }

  /** The guest writes here alone from then on. */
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

  async function keep(current: CopiedMachine, signal: AbortSignal): Promise<void> {
    const { copy, machine: target } = current;
    const attributes = { ...vmTelemetry.identify(current.assignment), "blixard.vm.target_node": copy.toNodeId };
    const name = current.assignment.vmName;
    async function reportComplete(sentBytes: number, until: AbortSignal): Promise<void> {
      if (!(await ask(target.vmId, { kind: "complete", epoch: copy.epoch }, until))) {
        throw new BlixardError("VM_STATE_CONFLICT", "the copy is not needed any more");
      }
      const message = `${copy.toNodeId} has a complete copy of the disks of VM ${name}`;
      telemetry.logger.event(vmDiskCopyComplete, message, { ...attributes, "blixard.vm.sent_size": sentBytes });
      await scrubber.run(current, until);
    }
    writer = target;
    try {
      const known = { isComplete: copy.state === "complete", isRepair: copy.isRepair === true };
      const sentBytes = await telemetry.tracing.span(vmCopy, { attributes, ...ownTrace(current.assignment) }, (own) =>
        target.diskCopy.begin({ ...routeTo(environment, target.vmId, copy), trace: own.context }, known, signal),
      );
      // The limit for waiting writes also holds while the store does not accept the copy.
      const failed = new AbortController();
      const either = AbortSignal.any([signal, failed.signal]);
      await Promise.all([target.diskCopy.keep(either), reportComplete(sentBytes, either)]).finally(() =>
        failed.abort(),
      );
    } catch (error) {
      // What follows decides about the jobs.
      if (signal.aborted) return;
      writer = undefined;
      const reason = causeChain(error).join(": ");
      const hasFailed = toBlixardError(error).code !== "VM_STATE_CONFLICT";
      if (!(await succeeds(forgetCopies(current.assignment, reason, signal, hasFailed)))) return;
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

  function completeCopy(): VmDiskCopy | undefined {
    const copy = assignment && outgoingCopyOf(assignment);
    return copy?.state === "complete" && copy.epoch > endedEpoch ? copy : undefined;
  }

  /** Repeats the request until there is an answer. */
  function ask(vmId: string, change: DiskCopyChange, signal: AbortSignal): Promise<boolean> {
    const warning = "cannot store the state of a disk copy; writes of the guest may wait";
    return telemetry.tasks.retry(
      { name: "disk_copy", vmId, warning, toleratedFailures: 3, clock, backoff: RETRY, signal },
      () => environment.changeDiskCopy(vmId, change),
    );
  }

  return {
    follow(nextAssignment, nextMachine) {
      if (nextAssignment === assignment && nextMachine === machine) return;
      const isNewMachine = nextMachine !== machine && nextMachine !== undefined;
      assignment = nextAssignment;
      machine = nextMachine;
      scrubber.follow(assignment?.diskCopy);
      update(isNewMachine);
    },
    get completeCopy() {
      const copy = completeCopy();
      return assignment && copy && routeTo(environment, assignment.vmId, copy);
    },
    async prepareLaunch(from, signal) {
      const atRest = await writer?.diskCopy.atRest();
      // Whatever this launch does to the disks, the next one must not rely on the same guest.
      writer = undefined;
      const copy = completeCopy();
      if (atRest !== undefined && atRest.epoch === copy?.epoch && !hasDifferences(copy)) return atRest;
      await forgetCopies(from, "the guest was started again", signal);
      return undefined;
    },
    async end(reason) {
      if (assignment !== undefined) await forgetCopies(assignment, reason, stopped);
      update();
    },
    async without(reason, work) {
      if (assignment === undefined || assignment.spec.diskCopies === 1) return last.then(work);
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
