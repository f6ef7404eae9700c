/**
 * The daemon's part of `rules/copy-lease.ts`, for one VM. It tells the guardian which lease the guest has, and says when a
 * new guest gets its network. `vm-copies.ts` calls it in the order that the store requires.
 *
 *   launch: lease of the node ──no copy counts──► none ──a copy is filled──► lease of that copy ──it has ended──► none
 *
 * Two kinds of guests start with their link down. One that takes over waits until the old guest must be frozen. One that
 * continues its copy waits for its first lease, because the copy's node may be taking over at this moment.
 */
import { firstLeaseOf, type GuestLease } from "#model/cluster/guest-lease.ts";
import { guestRuleOf } from "#model/cluster/guest-rule.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { Machine } from "#runtime/runtime.ts";
import type { VmEnvironment } from "#agent/vm/vm-environment.ts";
import { NETWORK_HOLD_MS } from "../rules/copy-lease.ts";
import { assignedDiskSet } from "./claim-disks.ts";
import type { CopiedMachine } from "./disk-scrubber.ts";

export interface LeaseKeeper {
  /** Call this before each step of a VM without a machine. If its disks are still a copy, the old guest loses its lease. */
  takeOver(assignment: VmAssignment): Promise<void>;
  /** Says whether an old guest on another node may still be running. */
  mayOverlap(): boolean;
  /** Resolves when that is over. */
  awaitOldGuest(signal: AbortSignal): Promise<void>;
  /** Call this when no copy counts, and none can until the next `withCopy`. A frozen guest thaws. */
  withoutCopy(assignment: VmAssignment | undefined, machine: Machine): Promise<void>;
  /** Call this before the store hears that the copy is complete. Resolves with whether the copy grants the lease. */
  withCopy(copied: CopiedMachine): Promise<boolean>;
  /** The guest gets its network as soon as no old guest can run. */
  connect(machine: Machine): void;
}

const RETRY = { initialMs: 50, maximumMs: 1_000 };
/** The guardian knows the last deadline that the relay has sent. */
const FROM_RELAY: GuestLease = { deadlineMs: 0 };

/** @param first is the assignment that the daemon has found, if there is one */
export function createLeaseKeeper(
  { clock, runtime, vmTelemetry }: VmEnvironment,
  first: VmAssignment | undefined,
  stopped: AbortSignal,
): LeaseKeeper {
  const { tasks } = vmTelemetry.telemetry;
  const task = { name: "disk_copy", clock, backoff: RETRY, toleratedFailures: 3, signal: stopped } as const;
  // An earlier daemon may have taken over a moment ago.
  const mayBeHeld = first !== undefined && first.spec.diskCopies > 1 && isFormerCopy(first);
  let holdUntilMs = mayBeHeld ? clock.monotonicMs() + NETWORK_HOLD_MS : -Infinity;
  let takenEpoch: number | undefined;
  let connected: Machine | undefined;

  function awaitOldGuest(signal: AbortSignal): Promise<void> {
    return clock.delay(Math.max(0, holdUntilMs - clock.monotonicMs()), signal);
  }

  function connect(machine: Machine): void {
    const { vmId, connectNetwork } = machine;
    if (connectNetwork === undefined || connected === machine) return;
    connected = machine;
    tasks.run({ ...task, vmId }, async () => {
      await awaitOldGuest(stopped);
      await tasks.retry({ ...task, vmId, warning: "cannot connect a guest to its network" }, connectNetwork);
    });
  }

  async function setLease(machine: Machine, lease: GuestLease): Promise<void> {
    const setting = { ...task, vmId: machine.vmId, warning: "cannot change the lease of a guest" };
    await tasks.retry(setting, () => machine.setLease(lease));
    connect(machine);
  }

  return {
    async takeOver(assignment) {
      const { vmId, epoch } = assignment;
      if (epoch === takenEpoch || !isFormerCopy(assignment)) return;
      if ((await runtime.diskSets.readLabel(vmId))?.hasRun !== true) {
        await runtime.endCopyServers(vmId);
        holdUntilMs = clock.monotonicMs() + NETWORK_HOLD_MS;
      }
      takenEpoch = epoch;
    },
    mayOverlap: () => clock.monotonicMs() < holdUntilMs,
    awaitOldGuest,
    async withoutCopy(assignment, machine) {
      const rule = assignment && guestRuleOf(assignment.spec, assignment.owner);
      await setLease(machine, rule === undefined || rule === "two_copies" ? "none" : firstLeaseOf(rule));
    },
    async withCopy({ assignment, machine }) {
      // The next run of a job relies on the node's lease, and a run is not started again anyway.
      const isLeased = assignment.owner?.kind !== "job";
      await setLease(machine, isLeased ? FROM_RELAY : "node");
      return isLeased;
    },
    connect,
  };
}

function isFormerCopy(assignment: VmAssignment): boolean {
  return assignment.role === "primary" && assignedDiskSet(assignment)?.wasCopy === true;
}
