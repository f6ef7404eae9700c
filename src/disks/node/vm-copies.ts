/**
 * Keeps a copy of a VM's disks on a second node while its guest runs (`disk-copy.ts` has the rules).
 *
 *   assignment with a copy + machine ─► send what differs ─► store "complete" ─► watch ─(no answer)─► store "ended" ─► end
 *
 * A guest that has shut down, rebooted or was suspended cleanly continues its copy. Before a guest writes without a copy, the store must
 * have confirmed that none counts as complete. Until then, its writes wait, or it does not start.
 * Meanwhile, the guest runs only as long as the node of the copy grants its lease (`lease-keeper.ts`).
 *
 * The same holds for a next copy: it gets every write and every snapshot until the store has said that it has ended.
 */
import { BlixardError, causeChain, type ErrorCode, toBlixardError } from "#base/errors.ts";
import { driveSymptomOf } from "../rules/copy-drive.ts";
import { isInDoubt } from "../rules/disk-copy.ts";
import type { VmDiskCopy } from "#model/vm/vm-placement.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import { isFrozen } from "#model/cluster/guest-lease.ts";
import { retryWhile, succeeds, unlessAborted } from "#base/waiting.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import type { CopyRoute } from "#runtime/other-hosts.ts";
import type { CopyAtRest, LaunchRequest, Machine } from "#runtime/runtime.ts";
import { createCopySending, routeTo } from "./send-copy.ts";
import { checkOwnDisks } from "./check-own-disks.ts";
import { createCountedCopies } from "./counted-copies.ts";
import { type CopiedMachine, createDiskScrubber } from "./disk-scrubber.ts";
import { createLeaseKeeper, type LeaseKeeper } from "./lease-keeper.ts";
import type { VmEnvironment } from "#agent/vm/vm-environment.ts";

export interface VmCopies extends Pick<LeaseKeeper, "awaitOldGuest" | "takeOver"> {
  /** Call this after each change of the assignment or the machine. */
  follow(assignment: VmAssignment | undefined, machine: Machine | undefined): void;
  /**
   * Call this before each launch.
   * @returns the copy that the guest continues. Without one, none counts as complete, so it may write here alone
   * @throws BlixardError VM_NOT_ON_NODE if the VM has another node; OwnDisksError; the reason of `signal`
   */
  prepareLaunch(assignment: VmAssignment, signal: AbortSignal): Promise<Pick<LaunchRequest, "copy" | "holdsNetwork">>;
  /** Does `work`, which QEMU refuses while it copies disks. Another copy begins afterwards. */
  without<T>(reason: string, work: () => Promise<T>): Promise<T>;
  /** Ends the present copy. Another one begins afterwards. */
  end(reason: string): Promise<void>;
  /**
   * Does `work`, which changes the disks here and on the complete copy. A next copy begins again afterwards. A copy that is
   * incomplete or cannot follow ends, and `work` is repeated without it.
   * @param what names the change, such as "a change of the snapshots"
   * @throws BlixardError VM_NOT_ON_NODE; errors of `work`
   */
  change<T>(what: string, work: (copy?: CopyRoute) => Promise<T>): Promise<T>;
  /** Resolves when the changes that are under way have ended. */
  awaitChanges(): Promise<unknown>;
  /** Resolves when this next copy has become the copy. @throws BlixardError VM_STATE_CONFLICT; the reason of `signal` */
  awaitReplacement(next: VmDiskCopy, signal: AbortSignal): Promise<void>;
}

interface CopyTask extends CopiedMachine {
  readonly next: VmDiskCopy | undefined;
}

const STARTED_AGAIN = "the guest was started again";
const COPY_FAILURES: ReadonlySet<ErrorCode> = new Set([
  "NODE_UNREACHABLE",
  "HYPERVISOR_FAILED",
  "HYPERVISOR_UNRESPONSIVE",
]);

/** A daemon that has found a frozen guest connects to its hypervisor within a minute after the thaw. */
const RECONNECT = { backoff: { initialMs: 1_000, maximumMs: 1_000 }, attempts: 60 };

/** @param stopped aborted when the daemon stops. The copy continues with the next one */
export function createVmCopies(
  environment: VmEnvironment,
  first: VmAssignment | undefined,
  stopped: AbortSignal,
): VmCopies {
  const { clock, vmTelemetry, drive } = environment;
  const { telemetry } = vmTelemetry;
  let assignment: VmAssignment | undefined;
  let machine: Machine | undefined;
  let task: CopyTask | undefined;
  let over = new AbortController();
  /** All work on the machine's copies, one after the other. */
  let last: Promise<void> = Promise.resolve();
  let failedEpoch = 0;
  let diskChanges: Promise<unknown> = Promise.resolve();
  const changed = createWakeSignal(clock);
  /** The machine that has last written to a copy. */
  let writer: Machine | undefined;
  let pauses = 0;
  /** Each is work under way that knows only the copies up to its epoch. */
  const holds = new Set<{ readonly epoch: number }>();
  /** The guest was not allowed to go on without a copy. */
  let isHeldBack = false;
  const leases = createLeaseKeeper(environment, first, stopped);
  const sending = createCopySending(environment, leases);
  const scrubber = createDiskScrubber(environment, sending.ask);
  const copies = createCountedCopies({ assignment: () => assignment, ask: sending.ask, onAbandoned: update, drive });

  function plan(): CopyTask | undefined {
    const copy = copies.present();
    if (assignment === undefined || machine === undefined || copy === undefined) return undefined;
    const isHeld = copy.state !== "complete" && holds.values().some(({ epoch }) => epoch < copy.epoch);
    return pauses === 0 && !isHeld ? { assignment, copy, next: copies.next(), machine } : undefined;
  }

  /** A copy that became complete during `work` would lack its change, or lose its writes while it still counts. */
  function beforeNewCopies<T>(work: () => Promise<T>): Promise<T> {
    const hold = { epoch: assignment?.diskCopy?.epoch ?? 0 };
    holds.add(hold);
    return work().finally(() => {
      holds.delete(hold);
      update();
    });
  }

  function update(isNewMachine = false): void {
    const wanted = plan();
    const isSame =
      wanted?.copy.epoch === task?.copy.epoch &&
      wanted?.next?.epoch === task?.next?.epoch &&
      wanted?.machine === task?.machine;
    if (isSame && (wanted !== undefined || !(isNewMachine || isHeldBack))) return;
    isHeldBack = false;
    over.abort(new BlixardError("CANCELLED", "the copy is not needed any more"));
    over = new AbortController();
    const signal = AbortSignal.any([over.signal, stopped]);
    task = wanted;
    const work = (): Promise<void> =>
      wanted === undefined ? endAfter(last, machine) : keepAfter(last, wanted, signal);
    last = telemetry.tasks.run({ name: "disk_copy", vmId: assignment?.vmId, signal }, work).ended;
  }

  async function keepAfter(previous: Promise<void>, wanted: CopyTask, signal: AbortSignal): Promise<void> {
    await previous;
    if (!signal.aborted) await keep(wanted, signal);
  }

  /** The store has ended the copy, or an earlier daemon did. */
  async function endAfter(previous: Promise<void>, target: Machine | undefined): Promise<void> {
    await previous;
    if (target === undefined || target !== machine) return;
    // With one copy, there is only that of a move which an earlier daemon began.
    const hasJobs = assignment?.spec.diskCopies !== 1 || (await target.diskCopy.wasBegun().catch(() => false));
    isHeldBack = !mayRunAlone(assignment, target);
    if (isHeldBack) return;
    if (hasJobs) await endJobs(target);
    else leases.connect(target);
  }

  /** The guest writes here alone from then on. */
  async function endJobs(target: Machine): Promise<void> {
    const mayRetry = (error: unknown, failures: number): boolean =>
      target.freeze !== undefined &&
      machine === target &&
      failures < RECONNECT.attempts &&
      toBlixardError(error).code === "HYPERVISOR_UNRESPONSIVE";
    try {
      await leases.withoutCopy(assignment, target);
      await retryWhile({ clock, backoff: RECONNECT.backoff, signal: stopped }, mayRetry, () => target.diskCopy.end());
    } catch (error) {
      const hasEnded = machine !== target || toBlixardError(error).code === "CANCELLED";
      if (hasEnded || stopped.aborted) return;
      await sending.kill(target, error);
    }
  }

  async function keep(current: CopyTask, signal: AbortSignal): Promise<void> {
    const { copy, next, machine: target } = current;
    writer = target;
    try {
      await sending.keep(current, next?.epoch, signal, (filled, until) =>
        // A copy that is being replaced needs no report, and would be refused as soon as it has been.
        next === undefined
          ? sending.reportComplete(current, filled, until).then(() => scrubber.run(current, until))
          : keepNext({ ...current, copy: next }, until),
      );
    } catch (error) {
      // What follows decides about the jobs.
      if (signal.aborted) return;
      failedEpoch = copy.epoch;
      const reason = causeChain(error).join(": ");
      const hasFailed = toBlixardError(error).code !== "VM_STATE_CONFLICT";
      const failure = { hasFailed, driveSymptom: driveSymptomOf(error) };
      if (!(await succeeds(copies.forget(current.assignment, reason, signal, failure)))) return;
      await endJobs(target);
      sending.logEnd(current, reason);
    }
  }

  /** Its failure ends nothing else. Its success is followed by an assignment in which it is the copy. */
  async function keepNext(next: CopiedMachine, signal: AbortSignal): Promise<void> {
    try {
      await unlessAborted(diskChanges, signal);
      await sending.keepNext(next, signal);
    } catch (error) {
      signal.throwIfAborted();
      const reason = causeChain(error).join(": ");
      const why = { reason, hasFailed: true, driveSymptom: driveSymptomOf(error) };
      if (await copies.abandon(next.machine.vmId, next.copy, why, signal)) sending.logEnd(next, reason);
    }
  }

  async function without<T>(reason: string, work: () => Promise<T>): Promise<T> {
    if (assignment === undefined || assignment.spec.diskCopies === 1) return last.then(work);
    await copies.forget(assignment, reason, stopped);
    pauses++;
    update();
    await last;
    try {
      return await work();
    } finally {
      pauses--;
      update();
    }
  }

  async function change<T>(what: string, work: (copy?: CopyRoute) => Promise<T>): Promise<T> {
    // Only the assignment says whether there is a copy that must follow.
    if (assignment === undefined)
      throw new BlixardError("VM_NOT_ON_NODE", "the VM is not assigned to this node any more");
    const { vmId } = assignment;
    const copy = await copies.settle(vmId, `${what} interrupted it`, stopped);
    const done = copy && (await unlessCopyFails(work(routeTo(environment, vmId, copy))));
    return done === undefined ? without(`it could not follow ${what}`, work) : done.result;
  }

  return {
    follow(nextAssignment, nextMachine) {
      if (nextAssignment === assignment && nextMachine === machine) return;
      const isNewMachine = nextMachine !== machine && nextMachine !== undefined;
      assignment = nextAssignment;
      machine = nextMachine;
      scrubber.follow(assignment?.diskCopy);
      update(isNewMachine);
      changed.wake();
    },
    change(what, work) {
      const result = beforeNewCopies(() => change(what, work));
      diskChanges = succeeds(Promise.allSettled([diskChanges, result]));
      return result;
    },
    awaitChanges: () => diskChanges,
    async awaitReplacement({ epoch, toNodeId }, signal) {
      const isUnderWay = (): boolean => machine !== undefined && assignment?.nextDiskCopy?.epoch === epoch;
      const either = AbortSignal.any([signal, stopped]);
      while (isUnderWay() && !either.aborted) await changed.wait(either);
      either.throwIfAborted();
      if (copies.complete()?.epoch === epoch) return;
      throw new BlixardError("VM_STATE_CONFLICT", `the copy of its disks on ${toNodeId} has ended`);
    },
    async prepareLaunch(from, signal) {
      // The last guest's sender may still be writing its state.
      const atRest = await (writer?.diskCopy.atRest() ?? environment.runtime.readCopyAtRest(from.vmId));
      writer = undefined;
      const copy = await copies.settle(from.vmId, STARTED_AGAIN, signal);
      const continues = copy?.epoch !== failedEpoch && equalsDisks(copy, atRest);
      await checkOwnDisks(environment, from, { copy, continues }, signal);
      if (continues) return { copy: atRest, holdsNetwork: true };
      await copies.forget(from, STARTED_AGAIN, signal);
      return { holdsNetwork: leases.mayOverlap() };
    },
    takeOver: (from) => leases.takeOver(from),
    awaitOldGuest: (signal) => leases.awaitOldGuest(signal),
    async end(reason) {
      if (assignment !== undefined) await copies.forget(assignment, reason, stopped);
      update();
    },
    without: (reason, work) => beforeNewCopies(() => without(reason, work)),
  };
}

function equalsDisks(copy: VmDiskCopy | undefined, atRest: CopyAtRest | undefined): boolean {
  return copy !== undefined && copy.epoch === atRest?.epoch && !isInDoubt(copy);
}

/** Says whether an assignment without a copy means that the store has ended it. It may also mean that the VM has moved. */
function mayRunAlone(assignment: VmAssignment | undefined, { freeze }: Machine): boolean {
  if (assignment?.role === "primary") return true;
  if (assignment?.role === "former") return !assignment.force;
  // The store has forgotten this guest, so only a lease shows that no other node has taken it over.
  return !isFrozen(freeze);
}

async function unlessCopyFails<T>(work: Promise<T>): Promise<{ readonly result: T } | undefined> {
  try {
    return { result: await work };
  } catch (error) {
    if (COPY_FAILURES.has(toBlixardError(error).code)) return undefined;
    throw error;
  }
}
