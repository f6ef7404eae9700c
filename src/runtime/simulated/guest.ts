/** A simulated guest with its hypervisor. It needs no daemon, so it waits on the host's clock. */
import type { Duplex } from "node:stream";
import { BlixardError } from "#base/errors.ts";
import { type GuestFreeze, isFrozen } from "#model/cluster/guest-lease.ts";
import type { SecretMask } from "#model/secret/secret-mask.ts";
import type { VmExit, VmExitCause } from "#model/vm/vm-exit.ts";
import { formatTraceparent } from "#trace/w3c-trace-context.ts";
import { maskOf } from "../hidden-values.ts";
import { eventsOfFreeze } from "../machine-events.ts";
import type { GuestNotice } from "../guest/guest-events.ts";
import type { DiskFault, GuestBoot, LaunchRequest, MachineEvent } from "../runtime.ts";
import { type DiskFile, syncFile, writeFile } from "#disks/memory/host-files.ts";
import { endUse, type Host } from "./host-state.ts";
import { GARBAGE, type GuestDisk, type SimulatedGuest } from "./simulated-host.ts";
import { planWrite } from "#disks/memory/disk-data.ts";
import { GuestJobs } from "#disks/memory/guest-jobs.ts";
import type { ProgramRequest } from "../machine-programs.ts";
import { planPrograms } from "./plan-programs.ts";
import { hiddenValuesWithRuns } from "../guest-runs.ts";

/** `content` is what the guest has last read or written. The file may have changed by itself since. */
export interface OpenDisk extends Omit<GuestDisk, "content"> {
  readonly file: DiskFile;
  content: number;
  /** Undefined: the hypervisor does not track this disk. */
  changedBlocks?: Set<number> | undefined;
}

/** The daemon that has the guest's machine. */
interface Observer {
  report(event: MachineEvent): void;
  connectTelemetry(): Duplex | undefined;
}

const CLEAN_CAUSES: ReadonlySet<VmExitCause> = new Set(["shutdown", "reboot", "completed", "program_failed"]);
const EXIT_CODES: Partial<Record<VmExitCause, number>> = { completed: 0, program_failed: 1 };

export class Guest implements SimulatedGuest {
  readonly vmId: string;
  request: SimulatedGuest["request"];
  programs: SimulatedGuest["programs"];
  readonly secretMask: SecretMask;
  readonly startTimeMs: number;
  readonly startMonotonicMs: number;
  readonly number: number;
  readonly isSilent: boolean;
  readonly firstLease: "none" | "node";
  freeze: GuestFreeze | undefined;
  readonly openDisks = new Map<string, OpenDisk>();
  readonly #host: Host;
  readonly #origin: "boot" | "resume" | "arrival";
  readonly #lifetime = new AbortController();
  readonly #exit = Promise.withResolvers<VmExit>();
  readonly jobs: GuestJobs;
  /** It has ended by itself, with all its writes finished. */
  hasEndedCleanly = false;
  hasBegun = false;
  hasLeft = false;
  isHung = false;
  diskUse: SimulatedGuest["diskUse"] = [];
  isNetworkHeld: boolean;
  /** All its memory has come from the other host. */
  hasArrived = false;
  #isHalted = false;
  #isPaused = false;
  #fault: DiskFault | undefined;
  #ready: MachineEvent | undefined;
  #observer: Observer | undefined;
  #waiting: { readonly sinceMs: number; readonly sync: boolean; isConfirmed?: boolean } | undefined;
  /** The guest does this as soon as it can run. */
  #postponed: (() => void)[] = [];

  constructor(host: Host, request: LaunchRequest, origin: "boot" | "resume" | "arrival") {
    this.#host = host;
    this.#origin = origin;
    this.request = request;
    this.vmId = request.vmId;
    this.secretMask = maskOf(request);
    host.logFiles.setMask(request.vmId, this.secretMask);
    this.isNetworkHeld = request.holdsNetwork === true;
    this.startTimeMs = host.clock.now();
    this.startMonotonicMs = host.clock.monotonicMs();
    this.jobs = new GuestJobs(host, request.instanceId, () => this.#finishWrite());
    this.firstLease = host.guardian.firstLeaseOf(request);
    this.number = host.nextNumber();
    this.programs = planPrograms(request, host.nextProcess);
    this.isSilent = host.isSilent?.(request.vmId) === true;
  }

  get state(): SimulatedGuest["state"] {
    if (this.isFrozen) return "halted";
    if (!this.hasBegun) return this.#origin === "arrival" ? "arriving" : "booting";
    if (this.#isHalted || this.#fault !== undefined || this.hasEnded) return "halted";
    return this.#ready === undefined ? "booting" : "ready";
  }

  get disks(): GuestDisk[] {
    return [...this.openDisks.values()].map(({ file: _file, changedBlocks: _changed, ...disk }) => disk);
  }

  get lifetime(): AbortSignal {
    return this.#lifetime.signal;
  }

  get exit(): Promise<VmExit> {
    return this.#exit.promise;
  }

  get hasEnded(): boolean {
    return this.#lifetime.signal.aborted;
  }

  get isFrozen(): boolean {
    return isFrozen(this.freeze);
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  get hasDiskFault(): boolean {
    return this.#fault !== undefined;
  }

  get waitingSinceMs(): number | undefined {
    return this.#waiting?.sinceMs;
  }

  /** A frozen hypervisor does not answer either. */
  refuseWhenGone(): void {
    if (!this.hasEnded && !this.isFrozen) return;
    throw new BlixardError(
      "HYPERVISOR_UNRESPONSIVE",
      `the simulated machine ${this.hasEnded ? "has ended" : "is frozen"}`,
    );
  }

  /** A new daemon cannot know why the guest is halted, so it counts as paused. */
  observe(observer: Observer): void {
    this.#observer = observer;
    if (this.#ready !== undefined) observer.report(this.#ready);
    if (this.isFrozen) for (const event of eventsOfFreeze(undefined, this.freeze)) observer.report(event);
    this.#isPaused = this.#isHalted;
    if (this.#isPaused) observer.report({ kind: "paused", timeMs: this.#host.clock.now() });
    else if (this.#fault !== undefined) this.failDisk(this.#fault);
  }

  connectTelemetry(): Duplex | undefined {
    return this.#observer?.connectTelemetry();
  }

  /** Starts the virtual CPUs for the first time. */
  begin(): void {
    const { vmId, request } = this;
    const host = this.#host;
    this.hasBegun = true;
    for (const disk of this.openDisks.values()) disk.content = disk.file.data.content;
    if (host.reach === undefined) {
      host.logFiles.write(vmId, `simulated: this machine runs as ${request.instanceId}, and no guest writes here\n`);
    }
    if (this.#origin !== "boot") this.#becomeReady(undefined);
    else if (!this.isSilent && this.disks.every(({ content }) => content !== GARBAGE) && !host.happens("boot_hangs")) {
      const bootMs = host.durationOf("boot");
      this.#after(bootMs, () => this.#becomeReady(describeBoot(request, bootMs, host.clock.now())));
    }
    host.onEvent({ kind: "disks_opened", vmId, how: this.#origin, disks: this.disks });
  }

  #becomeReady(boot: GuestBoot | undefined): void {
    const { clock } = this.#host;
    this.#ready = { kind: "ready", source: "guest", boot, timeMs: clock.now() };
    this.#observer?.report(this.#ready);
  }

  followPlan(request: ProgramRequest): void {
    const { vmId, programs: before } = this;
    const host = this.#host;
    this.programs = planPrograms(request, host.nextProcess, this);
    this.request = { ...this.request, runs: [], ...request };
    const { values, words } = hiddenValuesWithRuns(request);
    this.secretMask.add(values, words);
    const programs = [...this.programs.values()].filter(
      (each) => each !== before.get(each.name) && each.state !== "stopped",
    );
    if (programs.length > 0) host.onEvent({ kind: "programs_started", vmId, programs });
  }

  deletePreviousRoots(): void {
    const { files, onEvent } = this.#host;
    const folder = files.vms.get(this.vmId)?.files ?? new Map<string, DiskFile>();
    for (const name of folder.keys()) {
      if (!name.startsWith("previous-roots/")) continue;
      files.unlink(folder, name);
      files.syncJournal();
      onEvent({ kind: "erased", what: `vms/${this.vmId}/${name}` });
    }
  }

  /** Does `work` after the delay, or later if the guest cannot run then. */
  #after(delayMs: number, work: () => void): void {
    const proceed = (): void => {
      this.#postponed.push(work);
      this.#proceed();
    };
    this.#host.clock.delay(delayMs, this.lifetime).then(proceed, () => undefined);
  }

  #proceed(): void {
    while (this.state !== "halted" && this.#waiting === undefined && this.#postponed.length > 0) {
      this.#postponed.shift()?.();
    }
  }

  /** The hypervisor syncs the disks, but the guest is not told. */
  halt(): void {
    this.#isHalted = true;
    for (const { file } of this.openDisks.values()) syncFile(file);
  }

  pause(): void {
    this.halt();
    if (!this.#isPaused) this.#observer?.report({ kind: "paused", timeMs: this.#host.clock.now() });
    this.#isPaused = true;
  }

  resume(): void {
    const wasPaused = this.#isPaused;
    this.#isHalted = this.#isPaused = this.hasLeft = false;
    if (wasPaused && this.#fault !== undefined) this.failDisk(this.#fault);
    else if (wasPaused) this.#observer?.report({ kind: "resumed", timeMs: this.#host.clock.now() });
    this.#proceed();
  }

  followFreeze(freeze: GuestFreeze): void {
    const events = eventsOfFreeze(this.freeze, freeze);
    this.freeze = freeze;
    for (const event of events) this.#observer?.report(event);
    if (events.length > 0) this.#host.onEvent({ kind: this.isFrozen ? "frozen" : "thawed", vmId: this.vmId });
    if (this.#waiting?.isConfirmed === true) this.#finishWrite();
    this.#proceed();
  }

  connectNetwork(): void {
    if (!this.isNetworkHeld) return;
    this.isNetworkHeld = false;
    this.#host.onEvent({ kind: "connected", vmId: this.vmId });
  }

  failDisk(fault: DiskFault): void {
    this.#fault = fault;
    if (!this.#isPaused) this.#observer?.report({ kind: "paused", timeMs: this.#host.clock.now(), fault });
  }

  notify(notice: GuestNotice): void {
    this.#observer?.report({ kind: "noticed", ...notice, timeMs: this.#host.clock.now() });
  }

  repairDisk(): void {
    if (this.#fault === undefined) return;
    this.#fault = undefined;
    if (!this.#isPaused) this.#observer?.report({ kind: "resumed", timeMs: this.#host.clock.now() });
    this.#proceed();
  }

  askToPowerOff(): void {
    if (!this.hasBegun || this.#host.happens("shutdown_is_ignored")) return;
    const shutdownMs = this.#host.durationOf("shutdown");
    const powerOff = (): void => this.end("shutdown");
    // The real runtime lets a guest with a failed disk run for this. Its end does not count as clean.
    if (this.#fault === undefined) this.#after(shutdownMs, powerOff);
    else this.#host.clock.delay(shutdownMs, this.lifetime).then(powerOff, () => undefined);
  }

  write(contentOf: (disk: GuestDisk) => number, { sync }: { readonly sync: boolean }): void {
    if (this.state !== "ready" || this.#waiting !== undefined || this.#host.reach === undefined) return;
    const { drive, clock } = this.#host;
    if (!drive.delays() || this.openDisks.size === 0) return this.#writeNow(contentOf, sync);
    this.#waiting = { sinceMs: clock.monotonicMs(), sync };
    const goOn = (): void => {
      this.#waiting = undefined;
      if (this.state === "ready") this.#writeNow(contentOf, sync);
      this.#proceed();
    };
    drive.awaitTurn(clock, this.lifetime).then(goOn, () => undefined);
  }

  #writeNow(contentOf: (disk: GuestDisk) => number, sync: boolean): void {
    const [firstDisk] = this.openDisks.keys();
    const { writeError } = this.#host.drive;
    if (writeError !== undefined && firstDisk !== undefined) return this.failDisk({ ...writeError, disk: firstDisk });
    const planned = [...this.openDisks.values()].map((disk) => {
      const { file, changedBlocks: _changed, ...seen } = disk;
      const content = contentOf(seen);
      return { disk, content, write: planWrite(file.data, content) };
    });
    const writes = new Map(planned.map(({ disk, write }) => [disk.name, write]));
    if (!this.jobs.announce(writes)) return;
    for (const { disk, content, write } of planned) {
      disk.content = content;
      writeFile(disk.file, write);
      disk.changedBlocks?.add(write.index);
    }
    this.#waiting = { sinceMs: this.#host.clock.monotonicMs(), sync };
    this.#host.onEvent({ kind: "written", vmId: this.vmId, disks: this.disks });
    this.jobs.forward(writes);
  }

  #finishWrite(): void {
    const waiting = this.#waiting;
    if (waiting === undefined) return;
    // A frozen guest hears of it only when it thaws.
    waiting.isConfirmed = true;
    if (this.isFrozen) return;
    this.#waiting = undefined;
    if (waiting.sync) this.sync();
    this.#proceed();
  }

  /** No write may wait. @param only the name of one disk */
  sync(only?: string): void {
    const isMeant = ({ name }: GuestDisk): boolean => only === undefined || name === only;
    for (const disk of this.openDisks.values()) if (isMeant(disk)) syncFile(disk.file);
    this.#host.onEvent({ kind: "synced", vmId: this.vmId, disks: this.disks.filter(isMeant) });
  }

  end(cause: VmExitCause): void {
    if (this.hasEnded) return;
    const { vmId } = this;
    const host = this.#host;
    const isRunning = this.hasBegun && this.state !== "halted";
    const isClean = CLEAN_CAUSES.has(cause) && isRunning && this.#waiting === undefined;
    const exit = { cause, exitCode: EXIT_CODES[cause], signal: undefined, timeMs: host.clock.now(), detail: "" };
    this.#waiting = undefined;
    this.jobs.relay?.kill();
    this.#lifetime.abort(new BlixardError("CANCELLED", "the guest has ended"));
    host.guests.delete(vmId);
    host.exits.set(vmId, { instanceId: this.request.instanceId, exit, hadLease: this.firstLease !== "none" });
    host.guardian.fence.remove(this.request.instanceId);
    endUse(host, vmId, "the end of the guest");
    this.hasEndedCleanly = isClean;
    if (isClean) this.sync();
    host.onEvent({ kind: "ended", vmId, cause, wasFrozen: this.isFrozen });
    this.#observer?.report({ kind: "exited", exit });
    this.#exit.resolve(exit);
  }
}

function describeBoot({ instanceId, trace }: LaunchRequest, bootMs: number, timeMs: number): GuestBoot {
  const uptimeSeconds = bootMs / 1000;
  return {
    bootId: instanceId,
    uptimeSeconds,
    marks: { init: uptimeSeconds / 2, agent: uptimeSeconds },
    traceparent: trace === undefined ? undefined : formatTraceparent(trace),
    baggage: trace?.baggage,
    hypervisorStartTimeMs: timeMs - bootMs,
    receivedTimeMs: timeMs,
  };
}
