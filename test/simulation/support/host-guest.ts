/** The guest of a simulated host, which outlives the daemon that launched it. */
import type { Clock } from "#base/clock.ts";
import { mayStartElsewhere } from "#model/vm/disk-copy.ts";
import { BlixardError } from "#base/errors.ts";
import type { VmExit, VmExitCause } from "#model/vm/vm-exit.ts";
import type { LaunchRequest, MachineEvent } from "#runtime/runtime.ts";
import type { SeededRandom } from "#test/support/seeded-random.ts";
import { volumeDisksOf } from "#model/vm/vm-volumes.ts";
import { pluggedAtLaunch } from "#runtime/simulated/simulated-volumes.ts";

export interface HostFaults {
  /** Probability that a launch fails. */
  launchFailure: number;
  /** Probability that a guest is never ready. */
  hangingBoot: number;
  /** Probability that a guest ignores a graceful stop. */
  ignoredStop: number;
  /** Probability that a request to the hypervisor fails. */
  deafHypervisor: number;
}

export interface World {
  /** By VM: increases when its guest has written something that only its own host is certain to have. */
  readonly writes: Map<string, number>;
  readonly clock: Clock;
  readonly random: SeededRandom;
  readonly faults: HostFaults;
}

interface GuestWorld extends World {
  /** It is never ready, and its image is not known to report, like one that a user has downloaded. */
  readonly isSilent: boolean;
  /** The guest writes to its disks. */
  readonly write: () => void;
  /** Reports a violation if the disks lack a write. */
  readonly checkDisks: () => void;
  /** Its disks arrive from another host, up to this write. */
  readonly receive: (lastWrite: number) => void;
}

export class HostGuest {
  readonly vmId: string;
  readonly instanceId: string;
  readonly startTimeMs: number;
  /** The VM may start on another node. */
  readonly isFenced: boolean;
  readonly isSilent: boolean;
  /** The sizes of its volumes, by ID. */
  readonly volumes: Map<string, number>;
  readonly write: () => void;
  readonly receive: (lastWrite: number) => void;
  readonly #world: GuestWorld;
  readonly #onEnd: (exit: VmExit) => void;
  readonly #listeners = new Set<(event: MachineEvent) => void>();
  readonly #over = new AbortController();
  readonly #exit = Promise.withResolvers<VmExit>();
  /** Its memory is saved, and it has not run since. */
  isSaved = false;
  /** Of the copy that has all its writes. */
  copyEpoch: number | undefined;
  /** Another host sends it, and it has not run here yet. */
  isArriving: boolean;
  #isReady: boolean;
  #isPaused = false;
  #isElsewhere: boolean;

  constructor(request: LaunchRequest, world: GuestWorld, onEnd: (exit: VmExit) => void) {
    const { clock, random, faults } = world;
    this.vmId = request.vmId;
    this.instanceId = request.instanceId;
    this.startTimeMs = clock.now();
    this.isFenced = mayStartElsewhere(request.spec);
    this.isSilent = world.isSilent;
    this.volumes = pluggedAtLaunch(volumeDisksOf(request.spec));
    this.copyEpoch = request.copy?.epoch;
    this.write = world.write;
    this.receive = world.receive;
    this.#world = world;
    this.#onEnd = onEnd;
    this.#isElsewhere = this.isArriving = request.arriving !== undefined;
    this.#isReady = this.#isElsewhere;
    if (this.#isReady || this.isSilent || random.chance(faults.hangingBoot)) return;
    clock.delay(random.between(50, 3000), this.#over.signal).then(
      () => this.#becomeReady(),
      () => undefined,
    );
  }

  get hasEnded(): boolean {
    return this.#over.signal.aborted;
  }

  get exit(): Promise<VmExit> {
    return this.#exit.promise;
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  /** The guest arrives here, or has left. Then it does not run here. */
  get isElsewhere(): boolean {
    return this.#isElsewhere;
  }

  /** Begins with events that say how the guest is now. */
  listen(listener: (event: MachineEvent) => void): void {
    this.#listeners.add(listener);
    if (this.#isReady) listener(this.#readyEvent());
    if (this.#isPaused) listener({ kind: "paused", timeMs: this.#world.clock.now() });
  }

  end(cause: VmExitCause): void {
    if (this.hasEnded) return;
    this.#over.abort();
    const timeMs = this.#world.clock.now();
    const exit: VmExit = { cause, exitCode: undefined, signal: undefined, timeMs, detail: "" };
    this.#onEnd(exit);
    this.#tell({ kind: "exited", exit });
    this.#exit.resolve(exit);
  }

  leave(): void {
    this.refuseWhenGone();
    this.#isElsewhere = true;
  }

  arrive(): void {
    this.refuseWhenGone();
    this.#isElsewhere = this.isArriving = false;
    this.#world.checkDisks();
    if (this.copyEpoch === undefined) this.write();
  }

  setPaused(isPaused: boolean): void {
    const { clock, random, faults } = this.#world;
    // A guest that could not leave continues here.
    if (!isPaused) this.#isElsewhere = this.isSaved = false;
    this.refuseWhenGone();
    if (random.chance(faults.deafHypervisor)) {
      throw new BlixardError("HYPERVISOR_UNRESPONSIVE", "the hypervisor does not answer");
    }
    this.#isPaused = isPaused;
    this.#tell({ kind: isPaused ? "paused" : "resumed", timeMs: clock.now() });
  }

  /** After one request, the guest powers off some time later, even without the daemon. */
  askToStop(): void {
    const { clock, random, faults } = this.#world;
    if (random.chance(faults.ignoredStop)) return;
    clock.delay(random.between(0, 2000), this.#over.signal).then(
      () => this.end("shutdown"),
      () => undefined,
    );
  }

  refuseWhenGone(): void {
    if (this.hasEnded) throw new BlixardError("HYPERVISOR_UNRESPONSIVE", "the hypervisor is gone");
  }

  #becomeReady(): void {
    this.#isReady = true;
    this.#tell(this.#readyEvent());
  }

  #readyEvent(): MachineEvent {
    return { kind: "ready", source: "guest", boot: undefined, timeMs: this.#world.clock.now() };
  }

  #tell(event: MachineEvent): void {
    for (const listener of this.#listeners) listener(event);
  }
}
