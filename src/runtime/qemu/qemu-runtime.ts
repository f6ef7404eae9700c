/**
 * Runs real guests with QEMU. The guardian is their parent process, so they outlive this daemon.
 *
 * The guardian knows which guests run, and every machine here follows its reports. Files of a VM are in
 * `<data>/vms/<id>`. The guardian keeps each exit until the VM is launched again or removed, so `recover` reports it
 * after every restart of the daemon.
 *
 *   start:   tools → guardian → probes of KVM and the processor
 *   launch:  disks → network → guardian starts QEMU → its monitor answers → the virtual CPUs run
 *   recover: the guardian's list → machines, exits
 *   stop:    disconnects; guests keep running; a guardian without guests exits
 */
import { availableParallelism } from "node:os";
import { join, resolve } from "node:path";
import { ensureGuardian, type GuardianProgram } from "#guardian/ensure-guardian.ts";
import type { GuardianClient } from "#guardian/guardian-client.ts";
import { nodeStartGuardian } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import type { Repetition } from "#base/tasks.ts";
import { eventsOf, type SnapshotChange } from "#disks/rules/vm-snapshot.ts";
import type { GuestInterfaces } from "#network/guest-interface.ts";
import { syncDirectory } from "#process/durable-file.ts";
import { removeTree } from "#process/foreign-folder.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { continueRestore, finishSnapshots, type SnapshotDisks } from "#disks/protocol/change-snapshots.ts";
import type { CopyRoute } from "../other-hosts.ts";
import type { LaunchRequest, RecoveredMachine, Runtime } from "../runtime.ts";
import { createVmQueues, takeTurn, type VmQueues } from "../vm-queues.ts";
import { watchBridges } from "./network/bridge-watch.ts";
import { createEndedGuests, type EndedGuests } from "./machine/ended-guests.ts";
import type { OwnPorts } from "#model/cluster/own-ports.ts";
import type { EgressGuard } from "#network/egress/egress-guard.ts";
import { createGuardianLink, type GuardianLink } from "./monitor/guardian-link.ts";
import { type CopyReceiver, createCopyReceiver } from "#disks/protocol/copy-receiver.ts";
import { createCopyFiles } from "#disks/protocol/copy-files.ts";
import { type AroundSnapshot, changeSnapshotsWithCopy } from "#disks/protocol/copy-snapshots.ts";
import type { CopyPorts } from "#disks/qemu/disk-server.ts";
import { checkDisks } from "#disks/qemu/check-copy.ts";
import { createDriveProbe } from "#disks/qemu/probe-drive.ts";
import { endRelay } from "#disks/qemu/relay-link.ts";
import { readSnapshotRecord } from "#disks/qemu/snapshot-record.ts";
import { listKeptVmIds, readKeptVm, readVmDescription } from "#disks/qemu/vm-description.ts";
import { createGuardianProbes, type GuardianProbes, isProbe } from "./host/guardian-probes.ts";
import { createHostOffers, type HostOffers } from "./machine/host-offer.ts";
import { launchVm } from "./launch/launch.ts";
import { type HostOptions, type LaunchHost, type OfferingHost, prepareHost } from "./machine/launch-host.ts";
import type { QemuMachine } from "./machine/qemu-machine.ts";
import { refuseHalfRestored } from "./backup/restore-disks.ts";
import { createQemuBackups, type QemuBackups } from "./qemu-backups.ts";
import { createQemuMachines, type QemuMachines } from "./qemu-machines.ts";
import { createRenewalQueue } from "./guest/renewal-queue.ts";
import { discardCapture, type TemplateFiles, captureTemplate } from "./saved/capture-template.ts";
import { openSnapshotDisks } from "#disks/qemu/snapshot-disks.ts";
import { stayConnected } from "./monitor/stay-connected.ts";
import { isSuspended, readSuspension, suspendGuest } from "./saved/suspended-guest.ts";
import { confineProbe } from "./host/confinement.ts";
import { createSealedMemory } from "./host/sealed-memory.ts";
import { type DiskAccess, probeDiskAccess } from "./host/host-io.ts";
import { type VmDirectory, vmDirectoryOf } from "./host/vm-directory.ts";
import { forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import { withMaskedReads } from "./machine/masked-log-files.ts";
import { createDiskLogFiles } from "./machine/vm-log.ts";
import { countLostOutput } from "./machine/lost-output.ts";
import { removeLeftTap } from "./network/vm-network.ts";
import { createDiskSets } from "#disks/qemu/disk-sets.ts";
import { createQemuVolumes } from "#disks/qemu/qemu-volumes.ts";
import { createReceiverPorts } from "#disks/qemu/receiver-files.ts";
import { createSenderFiles } from "#disks/qemu/sender-files.ts";
import { readCopyAtRest } from "#disks/protocol/sender-state.ts";
import { withSharedDisks } from "#disks/qemu/shared-disks.ts";
import { openInstalledRuntime } from "./host/installed-runtime.ts";

export interface QemuRuntimeOptions extends Omit<HostOptions, "vmsDir" | "runDir"> {
  /** The folder of the installation with the kernel and the runtime for containers. */
  readonly guestRuntimeDir: string;
  /** Contains `vms/`, `vm-logs/` and `guardian/`. The caller must have locked it. */
  readonly dataDir: string;
  /**
   * It holds sockets, so its path must be short: see `MAXIMUM_SOCKET_PATH_BYTES`. Users that run guests must have access.
   */
  readonly runDir: string;
  /** Undefined: a service manager runs the guardian, so it is never started here. */
  readonly guardianProgram: GuardianProgram | undefined;
  /** Undefined: nothing checks where guests with egress connect. */
  readonly egressGuard: EgressGuard | undefined;
  /** No guest gets them. */
  readonly ownPorts: readonly OwnPorts[];
  /** Other nodes reach the disk copies that this node keeps on these ports. */
  readonly copyPorts: CopyPorts;
  /** Memory that no VM gets: it is for the node, the system and the hypervisors. Default 0. */
  readonly reservedMemoryBytes?: number;
  /** The limit of each VM's log. Default: that of the guardian. */
  readonly logBytes?: number;
  /** Default: guests cannot be in private networks. */
  readonly privateNetworks?: GuestInterfaces;
  readonly telemetry: Telemetry;
}

export interface QemuRuntime extends Runtime {
  launch(request: LaunchRequest, signal: AbortSignal): Promise<QemuMachine>;
  save(vmId: string, signal: AbortSignal): Promise<TemplateFiles>;
  readonly vmsDir: string;
  /** Call this after the start. */
  host(): Promise<OfferingHost>;
}

/** A runtime creates these parts once it knows its host. Each part holds its own state. */
interface RuntimeParts {
  readonly vmsDir: string;
  readonly host: LaunchHost;
  readonly offers: HostOffers;
  readonly probes: GuardianProbes;
  readonly link: GuardianLink;
  readonly machines: QemuMachines;
  readonly ended: EndedGuests;
  readonly copies: CopyReceiver;
  readonly backups: QemuBackups;
  readonly bridges: Repetition;
  readonly lostOutput: Repetition;
  /** The files of a VM's disks belong to its machine, or to a change of its snapshots. */
  readonly inOrder: VmQueues;
  /** There is room for the files of one template for each VM. */
  readonly captures: VmQueues;
}

export function createQemuRuntime(options: QemuRuntimeOptions): QemuRuntime {
  const { clock, telemetry } = options;
  // The guardian has another working directory, so paths must be absolute.
  const dataDir = resolve(options.dataDir);
  const vmsDir = join(dataDir, "vms");
  const settings = { ...options, dataDir, vmsDir, runDir: resolve(options.runDir) };
  const directoryOf = (vmId: string): VmDirectory => vmDirectoryOf(vmsDir, vmId);
  let started: RuntimeParts | undefined;

  function parts(): RuntimeParts {
    if (started === undefined) throw new BlixardError("INTERNAL", "the runtime has not been started");
    return started;
  }

  const logsDir = join(dataDir, "vm-logs");
  const onDisk = createDiskLogFiles({ vmsDir, logsDir, client: () => parts().link.client(), clock });
  const logFiles = forOlderPeers("hiddenCredentials", withMaskedReads(onDisk, vmsDir));
  const inOrder: VmQueues = (...work) => parts().inOrder(...work);

  /** Does `work` in the VM's turn, after a backup has let go of its disks. */
  function withDisks<T>(vmId: string, reason: string, work: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    return inOrder(vmId, () => parts().backups.interrupt(vmId, reason).then(work), signal);
  }

  async function endWrites(vmId: string): Promise<void> {
    await parts().backups.interrupt(vmId, "a move");
    await parts().copies.end(vmId);
  }

  return {
    driver: "qemu",
    vmsDir,
    host: async () => withOffer(parts()),
    async start() {
      started = await createParts(settings);
      const { link, bridges, offers } = started;
      await telemetry.tracing.span(nodeStartGuardian, { attributes: {} }, async (span) => {
        span.setAttributes({ "blixard.guardian.adopted": (await link.start()).adopted });
      });
      bridges.start();
      started.lostOutput.start();
      return offers.start();
    },
    recover: async () => recover(parts()),
    launch: async (request, signal) =>
      withDisks(
        request.vmId,
        "a start",
        () => parts().machines.whileLaunching(request, () => launch(parts(), request, signal)),
        signal,
      ).finally(() => logFiles.forgetMask(request.vmId)),
    keepCopy: async (request, signal) => parts().copies.keep(request, signal),
    openCopy: async (vmId, limits) => parts().copies.open(vmId, limits),
    isCopyLeaseHeld: (vmId) => parts().copies.isLeaseHeld(vmId),
    endCopyServers: async (vmId) => parts().copies.end(vmId),
    closeCopy: async (vmId) => parts().copies.close(vmId),
    checkCopy: async (vmId, when, onlyDisks) => parts().copies.check(vmId, when, onlyDisks),
    checkDisks: (vmId, disks) =>
      withDisks(vmId, "a start", () => checkDisks({ vmId, directory: directoryOf(vmId), host: parts().host }, disks)),
    ...createDriveProbe(vmsDir),
    readCopyAtRest: (vmId) => readCopyAtRest(createSenderFiles(directoryOf(vmId))),
    diskSets: withSharedDisks(createDiskSets(vmsDir, endWrites), {
      filesOf: (vmId) => ({ vmId, directory: directoryOf(vmId), host: parts().host }),
      whileUnserved: (vmId, ...rest) => inOrder(vmId, () => parts().copies.whileUnserved(vmId, ...rest)),
    }),
    backups: {
      read: async (request, signal) => parts().backups.read(request, signal),
      readVolume: async (file, name) => parts().backups.readVolume(file, name),
      restoreVolume: async (request, signal) => parts().backups.restoreVolume(request, signal),
      restore: async (request, signal) => parts().backups.restore(request, signal),
    },
    volumes: createQemuVolumes(vmsDir, parts, withDisks),
    keptVmIds: () => listKeptVmIds(vmsDir),
    describe: (vmId) => readKeptVm(directoryOf(vmId)),
    wasCopy: async (vmId) => (await readVmDescription(directoryOf(vmId).copyDescription)) !== undefined,
    remove: (vmId) =>
      withDisks(vmId, "its removal", () => remove(parts(), vmId)).finally(() => logFiles.forgetMask(vmId)),
    save: async (vmId, signal) => capture(parts(), vmId, signal),
    suspend: (vmId) =>
      withDisks(vmId, "a suspension", () =>
        suspendGuest(parts().machines.require(vmId), directoryOf(vmId), parts().host),
      ),
    isSuspended: async (vmId) => isSuspended(directoryOf(vmId)),
    listSnapshots: (vmId) => inOrder(vmId, async () => (await readSnapshotRecord(directoryOf(vmId))).snapshots),
    listSnapshotEvents: (vmId) => inOrder(vmId, async () => eventsOf(await readSnapshotRecord(directoryOf(vmId)))),
    changeSnapshots: (vmId, change, copy) =>
      withDisks(vmId, "a snapshot", () => changeAllSnapshots(parts(), vmId, change, copy)),
    logFiles,
    setLease: async (lease) => parts().link.setLease(lease),
    leaseKey: () => parts().link.leaseKey(),
    endFencedGuests: async () => (await parts().link.client()).endFenced(),
    readSilenceMs: async (nodeId, refuses) => (await parts().link.client()).readSilenceMs(nodeId, refuses),
    async stop() {
      if (started === undefined) return;
      const { machines, host, copies, bridges, offers, link } = started;
      await started.backups.stop();
      machines.letGo();
      copies.stop();
      await Promise.all([bridges.stop(), started.lostOutput.stop(), offers.stop(), host.sealedMemory.stop()]);
      await Promise.all([host.installed.stop(), link.stop()]);
    },
  };
}

async function createParts(options: QemuRuntimeOptions & HostOptions): Promise<RuntimeParts> {
  const { dataDir, runDir, vmsDir, clock, telemetry, tools, egressGuard, privateNetworks } = options;
  const { logger } = telemetry;
  const prepared = await prepareHost(options);
  const ended = createEndedGuests(tools, telemetry, privateNetworks);
  // The machines call the guardian, and follow its reports.
  const client = (): Promise<GuardianClient> => link.client();
  const machines = createQemuMachines({ ...options, ended, host: prepared, client });
  const guardian = { stateDir: join(dataDir, "guardian"), socketPath: join(runDir, "guardian.sock") };
  const probes = createGuardianProbes({ runDir, client, clock, tasks: telemetry.tasks });
  const link = createGuardianLink({
    ensure: (onExited) =>
      ensureGuardian({
        ...guardian,
        program: options.guardianProgram,
        onExited,
        onStderr: machines.onStderr,
        onFreeze: machines.onFreeze,
      }),
    onExited: (report) => (isProbe(report) ? probes : machines).onExited(report),
    onReconnected: (next, reports) => machines.onReconnected(next, probes.takeOut(reports)),
    clock,
    telemetry,
  });
  const renewals = createRenewalQueue(availableParallelism(), clock);
  const probed = new Map<boolean, Promise<DiskAccess>>();
  const diskAccess = (mayUseIoUring: boolean): Promise<DiskAccess> =>
    probed.getOrInsertComputed(mayUseIoUring, () =>
      probeDiskAccess(vmsDir, mayUseIoUring ? confineProbe(prepared) : undefined),
    );
  const reservedMemoryBytes = options.reservedMemoryBytes ?? 0;
  const host = {
    ...prepared,
    diskAccess,
    reservedMemoryBytes,
    logBytes: options.logBytes,
    telemetry,
    egressGuard,
    ownPorts: options.ownPorts,
    installed: await openInstalledRuntime(options.guestRuntimeDir, dataDir),
    privateNetworks,
    renewals,
    sealedMemory: createSealedMemory({ tools, clock, tasks: telemetry.tasks }),
    client,
    addMachine: machines.add,
  };
  const copies = createCopyReceiver(
    createCopyFiles((vmId) =>
      createReceiverPorts({ vmId, directory: vmDirectoryOf(vmsDir, vmId), host }, options.copyPorts),
    ),
    clock,
  );
  const bridges = watchBridges({ guests: machines.bridged, tools, clock, tasks: telemetry.tasks, logger });
  const inOrder = createVmQueues();
  const settleDisks = (vmId: string) => continueRestore(snapshotDisksOf({ vmsDir, host, machines }, vmId));
  return {
    vmsDir,
    host,
    offers: createHostOffers(options, host, probes.run),
    probes,
    link,
    machines,
    ended,
    copies,
    bridges,
    lostOutput: countLostOutput({ client, clock, telemetry }),
    backups: createQemuBackups({
      vmsDir,
      host,
      findMachine: machines.find,
      settleDisks,
      inOrder,
      clock,
      tasks: telemetry.tasks,
    }),
    inOrder,
    captures: createVmQueues(),
  };
}

async function recover(parts: RuntimeParts): Promise<readonly RecoveredMachine[]> {
  const { vmsDir, host, machines, inOrder, captures } = parts;
  const { tasks } = host.telemetry;
  const client = await host.client();
  const recovered = await machines.recover(client, parts.probes.takeOut(await client.list()));
  await parts.backups.recover();
  for (const { vmId, kind } of recovered) {
    // If this fails, it is repeated before the next start or change. A restore waits for those, which know the copy.
    const warning = "could not complete a change of a VM's snapshots";
    if (kind === "running")
      tasks.run({ name: "vm_snapshots", vmId, warning }, () => inOrder(vmId, () => recoverSnapshots(parts, vmId)));
    // If this fails, the next template of the guest or its removal does it.
    const discard = (): Promise<void> => discardCapture(machines.find(vmId), vmDirectoryOf(vmsDir, vmId), host.clock);
    tasks.run({ name: "template", vmId }, () => captures(vmId, discard));
  }
  return recovered;
}

async function recoverSnapshots(parts: RuntimeParts, vmId: string): Promise<void> {
  const disks = snapshotDisksOf(parts, vmId);
  const { tagCount } = await disks.readRecord();
  const thaw = async (): Promise<void> => parts.machines.find(vmId)?.snapshots.thaw();
  // The guest may not have answered before the earlier daemon ended.
  if (tagCount > 0) parts.host.telemetry.tasks.run({ name: "guest_agent", vmId }, thaw);
  await finishSnapshots(disks);
}

async function launch(parts: RuntimeParts, request: LaunchRequest, signal: AbortSignal): Promise<QemuMachine> {
  const { vmsDir, host, copies, ended } = parts;
  const { vmId, instanceId } = request;
  const { logger } = host.telemetry;
  await ended.tapsRemoved(vmId);
  // The guest that arrives still writes to the copy.
  if (request.arriving === undefined) {
    await copies.close(vmId);
    await finishSnapshots(snapshotDisksOf(parts, vmId));
  }
  const directory = vmDirectoryOf(vmsDir, vmId);
  await refuseHalfRestored(directory, request.vmName);
  const machine = await launchVm(request, directory, await hostFor(parts, request, directory), signal);
  const connect = async (): Promise<void> => machine.connect(await host.client());
  stayConnected({ machine, connect, clock: host.clock, telemetry: host.telemetry });
  await ended.acknowledge(vmId, host.client, instanceId).catch((error: unknown) => {
    logger.warn("could not acknowledge an earlier exit to the guardian", { "blixard.vm.id": vmId }, error);
  });
  return machine;
}

async function remove({ vmsDir, host, machines, copies, ended }: RuntimeParts, vmId: string): Promise<void> {
  if (machines.find(vmId) !== undefined) {
    throw new BlixardError("VM_STATE_CONFLICT", "a machine that runs cannot be removed");
  }
  await Promise.all([copies.end(vmId), endRelay(vmDirectoryOf(vmsDir, vmId).root), ended.tapsRemoved(vmId)]);
  await Promise.all([removeLeftTap(vmId, host.tools), host.privateNetworks?.remove(vmId)]);
  await ended.acknowledge(vmId, host.client);
  await removeTree(vmDirectoryOf(vmsDir, vmId).root);
  // The cluster forgets the VM next. Otherwise, a power loss would bring its disks back as an orphan.
  await syncDirectory(vmsDir);
}

/** The VM's turn lasts until the files are disposed of. */
async function capture(parts: RuntimeParts, vmId: string, signal: AbortSignal): Promise<TemplateFiles> {
  const directory = vmDirectoryOf(parts.vmsDir, vmId);
  await using turn = new AsyncDisposableStack();
  turn.defer(await takeTurn(parts.captures, vmId, signal));
  const host = await withOffer(parts);
  const machine = parts.machines.require(vmId);
  const files = turn.use(
    await machine.backups.without("a template", () => captureTemplate({ machine, directory, host, signal })),
  );
  const kept = turn.move();
  return { ...files, [Symbol.asyncDispose]: () => kept.disposeAsync() };
}

async function changeAllSnapshots(parts: RuntimeParts, vmId: string, change: SnapshotChange, copy?: CopyRoute) {
  const { clock } = parts.host;
  const open = (around?: AroundSnapshot): SnapshotDisks => snapshotDisksOf(parts, vmId, around);
  // The VM may have come here from a lost node, and not have started yet.
  await parts.copies.end(vmId);
  const files = createSenderFiles(vmDirectoryOf(parts.vmsDir, vmId));
  return changeSnapshotsWithCopy({ open, files, running: parts.machines.find(vmId)?.diskCopy, clock }, change, copy);
}

function snapshotDisksOf(
  { vmsDir, host, machines }: Pick<RuntimeParts, "vmsDir" | "host" | "machines">,
  vmId: string,
  around?: AroundSnapshot,
): SnapshotDisks {
  return openSnapshotDisks({
    vmId,
    directory: vmDirectoryOf(vmsDir, vmId),
    machine: machines.find(vmId),
    host,
    around,
  });
}

async function withOffer({ host, offers }: RuntimeParts): Promise<OfferingHost> {
  return { ...host, ...(await offers.current()) };
}

/** A guest that was suspended before KVM worked continues without it. */
async function hostFor(parts: RuntimeParts, request: LaunchRequest, directory: VmDirectory): Promise<OfferingHost> {
  const host = await withOffer(parts);
  if (host.capabilities.accelerator === "tcg" || request.forgetsMemory || request.arriving !== undefined) return host;
  const isEmulated = (await readSuspension(directory))?.machine.accelerator === "tcg";
  return isEmulated ? { ...host, ...(await parts.offers.emulated()) } : host;
}
