/**
 * A simulated host whose guests outlive the daemon that launched them, as with a guardian. A restarted agent finds
 * them again. It also records what the invariants need: which guests run, what is left on disk, and whether a VM ever
 * had two guests.
 */
import { Duplex } from "node:stream";
import { mayStartElsewhere } from "#model/vm/disk-copy.ts";
import { BlixardError } from "#base/errors.ts";
import type { VmExit, VmExitCause } from "#model/vm/vm-exit.ts";
import type { VmDescription } from "#model/vm/vm.ts";
import { createMemoryLogFiles, type MemoryLogFiles } from "#runtime/log-files.ts";
import type { LaunchRequest, RecoveredMachine, Runtime } from "#runtime/runtime.ts";
import { HostGuest, type World } from "./host-guest.ts";
import { machineOf } from "./host-machine.ts";
import type { Life } from "./life.ts";
import { createSimulatedBackups } from "#runtime/simulated/simulated-backups.ts";
import { createSimulatedDiskSets } from "#runtime/simulated/simulated-disk-sets.ts";
import { volumeDisksOf } from "#model/vm/vm-volumes.ts";
import { createHostVolumes, createVolumeLedger, type HostDisks, type VolumeLedger } from "./host-volumes.ts";

export interface FakeHost {
  readonly violations: readonly string[];
  readonly runningVmIds: ReadonlySet<string>;
  /** Once for each guest that can write to them. */
  readonly writtenVolumeIds: readonly string[];
  isPaused(vmId: string): boolean;
  /** VMs with files on disk. */
  readonly keptVmIds: ReadonlySet<string>;
  readonly logFiles: MemoryLogFiles;
  /** The current ones first, then those that were set aside. */
  disksOf(vmId: string): readonly Readonly<HostDisks>[];
  /** Somebody deletes a file of the VM's current disks. */
  damageDisks(vmId: string): void;
  /** Data in the VM's current disks changes by itself. */
  rotDisks(vmId: string): void;
  readonly launches: number;
  /** VMs with a snapshot. */
  readonly snapshotVmIds: Set<string>;
  /** VMs whose saved memory does not fit this host any more. */
  readonly unusableMemoryVmIds: Set<string>;
  /** VMs whose guests never become ready here, and are not killed for that. */
  readonly silentVmIds: Set<string>;
  /** The guest of one VM ends by itself. */
  endGuest(vmId: string, cause: VmExitCause): void;
  /** Ends the guardian and all guests. */
  loseGuardian(): void;
  /** The runtime of one daemon. */
  runtimeFor(life: Life): Runtime;
}

/** @param options `writes` and `ledger` are shared by all hosts */
export function createFakeHost({
  ledger = createVolumeLedger(),
  ...options
}: Omit<World, "writes"> & Partial<Pick<World, "writes">> & { readonly ledger?: VolumeLedger }): FakeHost {
  const world = { ...options, writes: options.writes ?? new Map<string, number>() };
  const guests = new Map<string, HostGuest>();
  const ended = new Map<string, { readonly instanceId: string; readonly exit: VmExit }>();
  const kept = new Map<string, VmDescription>();
  const disks = new Map<string, HostDisks>();
  const diskSets = createSimulatedDiskSets(disks);
  const disksOf = (vmId: string): HostDisks => disks.getOrInsert(vmId, { lastWrite: undefined, isDamaged: false });
  const snapshotVmIds = new Set<string>();
  const suspendedVmIds = new Set<string>();
  const unusableMemoryVmIds = new Set<string>();
  const silentVmIds = new Set<string>();
  const logFiles = createMemoryLogFiles();
  const violations: string[] = [];
  let launches = 0;
  let deadlineMs: number | undefined;

  const volumes = createHostVolumes({ world, ledger, guests, disks, disksOf, violations });

  function isPastDeadline(): boolean {
    return deadlineMs !== undefined && world.clock.monotonicMs() >= deadlineMs;
  }

  function endFenced(): void {
    if (!isPastDeadline()) return;
    for (const guest of guests.values()) if (guest.isFenced) guest.end("fenced");
  }

  function spawn(request: LaunchRequest): HostGuest {
    if (mayStartElsewhere(request.spec) && isPastDeadline()) {
      throw new BlixardError("LEASE_LOST", "the node has lost touch with the cluster");
    }
    if (unusableMemoryVmIds.has(request.vmId) && !request.forgetsMemory) {
      throw new BlixardError("SAVED_STATE_UNUSABLE", "the VM was suspended on another machine");
    }
    if (disks.get(request.vmId)?.isDamaged === true) throw new BlixardError("DISK_MISSING", "a disk is missing");
    launches++;
    const { vmId, vmName, spec, arriving } = request;
    const own = disksOf(vmId);
    const checkDisks = (): void => {
      const isStale = spec.diskCopies > 1 && own.lastWrite !== world.writes.get(vmId);
      if (isStale) violations.push(`VM ${vmName} starts without its last data`);
    };
    const volumeIds = volumeDisksOf(spec).map(({ volume }) => volume.id);
    if (arriving === undefined) for (const id of volumeIds) volumes.use(vmId, id);
    if (arriving === undefined) checkDisks();
    if (guests.has(request.vmId)) violations.push(`VM ${request.vmName} got a second machine`);
    const write = (): void => volumes.write(vmId, own, guests.get(vmId)?.volumes.keys() ?? volumeIds);
    if (arriving === undefined && request.copy === undefined) write();
    const receive = (lastWrite: number): void => volumes.receive(vmId, own, lastWrite);
    const guest = new HostGuest(
      request,
      { ...world, isSilent: silentVmIds.has(vmId), write, receive, checkDisks },
      (exit) => {
        guests.delete(request.vmId);
        ended.set(request.vmId, { instanceId: request.instanceId, exit });
        if (guest.isSaved) suspendedVmIds.add(vmId);
      },
    );
    guests.set(request.vmId, guest);
    ended.delete(request.vmId);
    suspendedVmIds.delete(vmId);
    return guest;
  }

  return {
    violations,
    logFiles,
    snapshotVmIds,
    unusableMemoryVmIds,
    silentVmIds,
    get runningVmIds() {
      return new Set(
        guests
          .values()
          .filter(({ isElsewhere }) => !isElsewhere)
          .map(({ vmId }) => vmId),
      );
    },
    get writtenVolumeIds() {
      return [...guests.values()].flatMap((guest) => (guest.isElsewhere ? [] : [...guest.volumes.keys()]));
    },
    isPaused: (vmId) => guests.get(vmId)?.isPaused === true,
    get keptVmIds() {
      return new Set([...kept.keys(), ...diskSets.older.keys()]);
    },
    disksOf: (vmId) =>
      [disks.get(vmId), ...[...(diskSets.older.get(vmId)?.values() ?? [])].map((set) => set.disks)].filter(
        (set) => set !== undefined,
      ),
    damageDisks(vmId) {
      Object.assign(disksOf(vmId), { lastWrite: undefined, isDamaged: true, volumes: undefined });
    },
    rotDisks: (vmId) => void (disksOf(vmId).hasRotted = true),
    get launches() {
      return launches;
    },
    endGuest: (vmId, cause) => guests.get(vmId)?.end(cause),
    loseGuardian() {
      for (const guest of guests.values()) guest.end("guardian_lost");
    },
    runtimeFor(life) {
      const clock = life.clock(world.clock);
      return {
        driver: "simulated",
        backups: createSimulatedBackups({
          clock,
          kept,
          isRunning: (vmId) => guests.has(vmId),
          onRestored: (vmId, description) => void kept.set(vmId, description),
        }),
        start: async () => {
          throw new Error("not asked for here");
        },
        recover: async () => {
          await clock.delay(1);
          // As with QEMU: see `planAdoption`.
          for (const guest of guests.values()) if (guest.isArriving) guest.end("killed");
          const running = [...guests.values()].map((guest): RecoveredMachine => ({
            kind: "running",
            vmId: guest.vmId,
            machine: machineOf(guest, world, life),
          }));
          return [...running, ...[...ended].map(([vmId, end]) => ({ kind: "exited", vmId, ...end }) as const)];
        },
        async launch(request, signal) {
          const { vmId, project, vmName, spec, image } = request;
          kept.set(vmId, { project, vmName, spec, imageDigest: image.digest });
          await clock.delay(world.random.between(0, 50), signal);
          if (world.random.chance(world.faults.launchFailure)) {
            throw new BlixardError("HYPERVISOR_FAILED", "the hypervisor did not start");
          }
          const guest = spawn(request);
          try {
            await clock.delay(world.random.between(0, 50), signal);
          } catch (error) {
            guest.end("killed");
            ended.delete(request.vmId);
            throw error;
          }
          return machineOf(guest, world, life);
        },
        async keepCopy({ vmId, project, spec, image, hasDisks }, signal) {
          await clock.delay(world.random.between(0, 50), signal);
          if (hasDisks && !disks.has(vmId)) throw new BlixardError("DISK_MISSING", "a disk is missing");
          disksOf(vmId);
          kept.set(vmId, { project, vmName: vmId, spec, imageDigest: image.digest });
        },
        openCopy: async (vmId) => {
          const copy = disks.get(vmId);
          if (copy?.isDamaged !== false || guests.get(vmId)?.isArriving === false)
            throw new BlixardError("VM_NOT_ON_NODE", "there is no copy");
          return connectTo(copy, (lastWrite) => volumes.receive(vmId, copy, lastWrite));
        },
        closeCopy: async () => {},
        checkCopy: async (vmId) => (disks.get(vmId)?.isDamaged === false ? undefined : "a disk is missing"),
        diskSets,
        volumes: volumes.portFor(clock),
        keptVmIds: async () => [...new Set([...kept.keys(), ...diskSets.older.keys()])],
        describe: async (vmId) => (kept.has(vmId) ? { description: kept.get(vmId), diskBytes: 0 } : undefined),
        save: async () => {
          throw new Error("not asked for here");
        },
        listSnapshots: async (vmId) =>
          snapshotVmIds.has(vmId) ? [{ name: "one", timeMs: 0, disks: ["data"], guest: "running" }] : [],
        changeSnapshots: () => Promise.reject(new Error("not asked for here")),
        async suspend(vmId) {
          await clock.delay(world.random.between(0, 50));
          const guest = guests.get(vmId);
          if (guest === undefined) throw new BlixardError("VM_STATE_CONFLICT", "no machine runs");
          guest.isSaved = true;
        },
        isSuspended: async (vmId) => suspendedVmIds.has(vmId),
        async remove(vmId) {
          await clock.delay(world.random.between(0, 20));
          if (guests.has(vmId)) violations.push(`VM ${vmId} was removed while its machine ran`);
          kept.delete(vmId);
          logFiles.removeOwn(vmId);
          diskSets.forget(vmId);
          ended.delete(vmId);
          suspendedVmIds.delete(vmId);
          await clock.delay(world.random.between(0, 20));
        },
        logFiles,
        async setDeadline(uptimeMs) {
          deadlineMs = uptimeMs;
          if (uptimeMs !== undefined) void world.clock.delay(uptimeMs - world.clock.monotonicMs()).then(endFenced);
        },
        stop: async () => {},
      };
    },
  };
}

/** It takes the number of the last write. It has something to say only if a scrub would find differences. */
function connectTo(copy: HostDisks, receive: (lastWrite: number) => void): Duplex {
  const connection = new Duplex({
    read() {},
    write(count: Buffer, _encoding, done) {
      receive(Number(count));
      done();
    },
  });
  if (copy.hasRotted === true) connection.push("it differs");
  return connection;
}
