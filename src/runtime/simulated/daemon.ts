/** One daemon acts on its simulated host through these waits, so that it can be killed between any two steps. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { storageErrorOf } from "#disks/memory/drive.ts";
import { GuestEndedError } from "#disks/protocol/volumes.ts";
import type { Guest } from "./guest.ts";
import { endUse, findWriteError, type Host } from "./host-state.ts";
import type { SimulatedWork } from "./simulated-host.ts";
import type { Tasks } from "#base/tasks.ts";
import { createVmQueues } from "../vm-queues.ts";

const MONITOR_TIMEOUT_SECONDS = 30;

export class Daemon {
  readonly host: Host<Guest>;
  readonly clock: Clock;
  readonly tasks: Tasks;
  /** Requests to pause or resume a guest wait for work that has halted it. */
  readonly halts = createVmQueues();
  /** The disks of these VMs cannot be read for a backup, for the given reasons. */
  readonly obstacles = new Set<{ readonly vmId: string; readonly reason: string }>();

  constructor(host: Host<Guest>, clock: Clock, tasks: Tasks) {
    this.host = host;
    this.clock = clock;
    this.tasks = tasks;
  }

  /** Every effect follows such a wait, so a daemon that was killed has no further effects. */
  wait(work: SimulatedWork, signal?: AbortSignal): Promise<void> {
    const waited = this.clock.delay(this.host.durationOf(work), signal);
    return work === "file" ? waited.then(() => this.#changeFile(signal)) : waited;
  }

  async #changeFile(signal: AbortSignal | undefined): Promise<void> {
    const { drive } = this.host;
    await drive.awaitTurn(this.clock, signal);
    if (drive.writeError?.reason === "disk_error") throw storageErrorOf(drive.writeError);
  }

  /** Call this before each durable change. */
  async beforeChange(signal?: AbortSignal): Promise<void> {
    await this.wait("file", signal);
    this.host.files.syncJournal();
  }

  /** Call this instead if the change needs space. */
  async beforeGrowth(signal?: AbortSignal): Promise<void> {
    await this.beforeChange(signal);
    const error = findWriteError(this.host);
    if (error !== undefined) throw storageErrorOf(error);
  }

  async callGuardian(): Promise<void> {
    await this.wait("call");
    if (this.host.happens("call_fails")) throw new BlixardError("GUARDIAN_UNAVAILABLE", "the guardian does not answer");
  }

  async callHypervisor(guest: Guest): Promise<void> {
    await this.wait("call");
    guest.refuseWhenGone();
    if (this.host.happens("call_fails")) throw unresponsive();
  }

  /** Does `work` when no write waits. A hypervisor completes writes before it halts its guest or takes a snapshot. */
  async betweenWrites<T>(guest: Guest, work: () => T, signal?: AbortSignal): Promise<T> {
    await this.callHypervisor(guest);
    await this.awaitWrites(guest, signal);
    return work();
  }

  async awaitWrites(guest: Guest, signal?: AbortSignal): Promise<void> {
    for (let seconds = 0; guest.waitingSinceMs !== undefined; seconds++) {
      if (seconds === MONITOR_TIMEOUT_SECONDS) throw unresponsive();
      await this.clock.delay(1000, signal);
    }
    guest.refuseWhenGone();
  }

  requireGuest(vmId: string): Guest {
    const guest = this.host.guests.get(vmId);
    if (guest === undefined) throw new GuestEndedError();
    return guest;
  }

  /** Ends a reading of the VM's disks, and refuses new ones until `work` is done. */
  async withoutReading<T>(vmId: string, reason: string, work: () => Promise<T>): Promise<T> {
    const obstacle = { vmId, reason };
    this.obstacles.add(obstacle);
    try {
      await this.clock.delay(0);
      endUse(this.host, vmId, reason);
      return await work();
    } finally {
      this.obstacles.delete(obstacle);
    }
  }
}

function unresponsive(): BlixardError {
  return new BlixardError("HYPERVISOR_UNRESPONSIVE", "the hypervisor does not answer");
}
