/** A simulated host whose guests write numbered contents. It reports a guest that starts without its last write. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { VmExitCause } from "#model/vm/vm-exit.ts";
import type { MemoryLogFiles } from "#runtime/log-files.ts";
import type { LaunchRequest, Machine, Runtime } from "#runtime/runtime.ts";
import { createSimulatedHost } from "#runtime/simulated/create-simulated-host.ts";
import {
  EMPTY,
  GARBAGE,
  type GuestDisk,
  type HostEvent,
  type SimulatedHost,
  type SimulatedHostOptions,
} from "#runtime/simulated/simulated-host.ts";
import type { SeededRandom } from "#test/support/seeded-random.ts";
import type { Life } from "./life.ts";

/** The probabilities of faults. */
export interface HostFaults {
  launchFailure: number;
  hangingBoot: number;
  ignoredStop: number;
  deafHypervisor: number;
}

export interface HostDisks {
  /** The last of the VM's writes that they contain. */
  lastWrite: number | undefined;
  hasRotted: boolean;
}

/** What all hosts know about the content of volumes. */
export interface VolumeLedger {
  /** By volume: a user has given up the writes after this one, so its next guest may lack them. */
  readonly accepted: Map<string, number>;
  /** By volume: the write with which its present VM got it. */
  readonly taken: Map<string, number>;
}

export function createVolumeLedger(): VolumeLedger {
  return { accepted: new Map(), taken: new Map() };
}

interface FakeHostOptions extends Pick<SimulatedHostOptions, "reach"> {
  readonly clock: Clock;
  readonly random: SeededRandom;
  readonly faults: HostFaults;
  /** By VM and by volume: the number of its last write. All hosts share it, and the ledger. */
  readonly writes?: Map<string, number>;
  readonly ledger?: VolumeLedger;
}

export interface FakeHost {
  readonly simulated: SimulatedHost;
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
  /** Somebody deletes the files of the VM's own disks, or overwrites those of its copy. */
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

const MAXIMUM_MS = { call: 5, file: 5, launch: 50, boot: 3000, shutdown: 2000, transfer: 2500 };
const WRITE_INTERVAL_MS = 500;

export function createFakeHost(options: FakeHostOptions): FakeHost {
  const { clock, random, faults, reach = () => undefined } = options;
  const { writes = new Map<string, number>(), ledger = createVolumeLedger() } = options;
  const snapshotVmIds = new Set<string>();
  const unusableMemoryVmIds = new Set<string>();
  const silentVmIds = new Set<string>();
  const violations: string[] = [];
  const requests = new Map<string, LaunchRequest>();
  /** These guests make a new write as soon as they can, because no copy is certain to get it. */
  const due = new Set<string>();
  const unconfirmed = new Set<string>();
  const stagedFileIds = new Set<number | undefined>();
  const views = new Map<number, HostDisks>();
  let launches = 0;

  const host = createSimulatedHost({
    clock,
    reach,
    onEvent,
    durationOf: (work) => random.between(work === "boot" ? 50 : 1, MAXIMUM_MS[work]),
    happens(fault) {
      const { launchFailure, hangingBoot, ignoredStop, deafHypervisor } = faults;
      const chances = { launch_fails: launchFailure, boot_hangs: hangingBoot, shutdown_is_ignored: ignoredStop };
      return random.chance({ ...chances, call_fails: deafHypervisor, disk_is_full: 0 }[fault]);
    },
    isSilent: (vmId) => silentVmIds.has(vmId),
  });
  const present = () => [...host.guests.values()].filter(({ state, hasLeft }) => state !== "arriving" && !hasLeft);
  const filesOf = (vmId: string) => host.storedDisks().filter(({ path }) => path.startsWith(`vms/${vmId}/`));
  const fileIdOf = (vmId: string, name: string) => filesOf(vmId).find(({ path }) => path.endsWith(`/${name}`))?.fileId;

  function onEvent(event: HostEvent): void {
    if (event.kind === "misused") violations.push(event.message);
    if (event.kind === "written" && due.delete(event.vmId)) unconfirmed.add(event.vmId);
    if (event.kind === "synced" && unconfirmed.delete(event.vmId)) {
      for (const { volumeId, content } of event.disks) writes.set(volumeId ?? event.vmId, content);
    }
    if (event.kind !== "disks_opened") return;
    unconfirmed.delete(event.vmId);
    for (const disk of event.disks) check(event.vmId, disk);
    if (event.how !== "boot" || requests.get(event.vmId)?.copy === undefined) due.add(event.vmId);
    if (event.how === "plug") writeAll();
  }

  function check(vmId: string, { name, volumeId, content, isPersistent }: GuestDisk): void {
    const last = writes.get(volumeId ?? vmId) ?? EMPTY;
    if (volumeId === undefined) {
      const isCopied = isPersistent && (requests.get(vmId)?.spec.diskCopies ?? 1) > 1;
      if (isCopied && content < last) violations.push(`VM ${vmId} starts without its last data`);
      return;
    }
    if (stagedFileIds.delete(fileIdOf(vmId, name))) ledger.taken.set(volumeId, content);
    if (content < (ledger.accepted.get(volumeId) ?? last)) {
      violations.push(`VM ${vmId} gets volume ${volumeId} with write ${content} of ${last}`);
    }
    ledger.accepted.delete(volumeId);
  }

  /** Between new writes, guests write the same content again. Otherwise, nobody would notice a lost copy. */
  function writeAll(): void {
    for (const guest of host.guests.values()) {
      const isNew = due.has(guest.vmId);
      const next = ({ volumeId }: GuestDisk): number => (writes.get(volumeId ?? guest.vmId) ?? EMPTY) + 1;
      guest.write((disk) => (isNew ? next(disk) : disk.content), { sync: isNew });
    }
  }

  async function keepWriting(): Promise<never> {
    for (;;) await clock.delay(WRITE_INTERVAL_MS).then(writeAll);
  }
  void keepWriting();

  function watch(machine: Machine): Machine {
    const end = (): Promise<void> => machine.diskCopy.end().then(() => void due.add(machine.vmId));
    // Scenarios rely on a first write that the copy lacks.
    const begin: Machine["diskCopy"]["begin"] = async (route, known, signal) => {
      for (let waitedMs = 0; due.has(machine.vmId) && waitedMs <= MAXIMUM_MS.boot; waitedMs += WRITE_INTERVAL_MS) {
        await clock.delay(WRITE_INTERVAL_MS, signal);
      }
      await clock.delay(WRITE_INTERVAL_MS, signal);
      return machine.diskCopy.begin(route, known, signal);
    };
    return { ...machine, diskCopy: { ...machine.diskCopy, begin, end } };
  }

  function runtimeFor(life: Life): Runtime {
    const runtime = host.createRuntime(life.clock(clock));
    return {
      ...runtime,
      recover: async () =>
        (await runtime.recover()).map((each) =>
          each.kind === "running" ? { ...each, machine: watch(each.machine) } : each,
        ),
      async launch(request, signal) {
        if (unusableMemoryVmIds.has(request.vmId) && !request.forgetsMemory) {
          throw new BlixardError("SAVED_STATE_UNUSABLE", "the VM was suspended on another machine");
        }
        requests.set(request.vmId, request);
        const machine = await runtime.launch(request, signal);
        launches++;
        return watch(machine);
      },
      volumes: {
        ...runtime.volumes,
        stage: (vmId, disk) =>
          runtime.volumes.stage(vmId, disk).then(() => void stagedFileIds.add(fileIdOf(vmId, `${disk.name}.arriving`))),
      },
      listSnapshots: async (vmId) =>
        snapshotVmIds.has(vmId) ? [{ name: "one", timeMs: 0, disks: ["data"], guest: "running" }] : [],
    };
  }

  return {
    simulated: host,
    violations,
    logFiles: host.logFiles,
    snapshotVmIds,
    unusableMemoryVmIds,
    silentVmIds,
    get runningVmIds() {
      return new Set(present().map(({ vmId }) => vmId));
    },
    get writtenVolumeIds() {
      return present().flatMap(({ disks }) => disks.flatMap(({ volumeId }) => volumeId ?? []));
    },
    isPaused: (vmId) => host.guests.get(vmId)?.state === "halted",
    get keptVmIds() {
      return new Set(host.keptVmIds());
    },
    disksOf(vmId) {
      const own = requests.get(vmId)?.spec.disks.find(({ volume }) => volume === undefined)?.name ?? "";
      const files = host.storedDisks().filter(({ path }) => path.startsWith(`vms/${vmId}`) && path.endsWith(own));
      const sets = Map.groupBy(files, ({ path }) => path.slice(0, path.lastIndexOf("/")));
      return [...sets.values()].flatMap((set) =>
        set.slice(0, 1).map(({ fileId, content }) => {
          const view = { lastWrite: content > EMPTY ? content : undefined, hasRotted: content === GARBAGE };
          return Object.assign(views.getOrInsert(fileId, view), view);
        }),
      );
    },
    damageDisks: (vmId) => filesOf(vmId).forEach((file) => (requests.has(vmId) ? file.destroy() : file.corrupt())),
    rotDisks: (vmId) => filesOf(vmId).forEach((file) => file.rot()),
    get launches() {
      return launches;
    },
    endGuest: (vmId, cause) => host.guests.get(vmId)?.end(cause),
    loseGuardian: () => host.loseGuardian(),
    runtimeFor,
  };
}
