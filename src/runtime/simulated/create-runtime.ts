/** The runtime of one daemon on a simulated host. It puts its parts together as `qemu/qemu-runtime.ts` does. */
import { BlixardError } from "#base/errors.ts";
import type { ImageFileRole } from "#model/image/image.ts";
import { eventsOf, noSnapshots, type SnapshotChange } from "#disks/rules/vm-snapshot.ts";
import { finishSnapshots } from "#disks/protocol/change-snapshots.ts";
import { type AroundSnapshot, changeSnapshotsWithCopy } from "#disks/protocol/copy-snapshots.ts";
import type { CopyRoute } from "../other-hosts.ts";
import type { GuestSave, LaunchRequest, RecoveredMachine, Runtime } from "../runtime.ts";
import { createVmQueues, type VmQueues } from "../vm-queues.ts";
import { createBackups } from "./backups.ts";
import { type CopyReceiver, createCopyReceiver } from "#disks/protocol/copy-receiver.ts";
import { createReceiverPorts } from "#disks/memory/receiver-files.ts";
import { createSenderFiles } from "#disks/memory/sender-ports.ts";
import { createCopyFiles } from "#disks/protocol/copy-files.ts";
import { readCopyAtRest } from "#disks/protocol/sender-state.ts";
import { GuestEndedError } from "#disks/protocol/volumes.ts";
import { createDiskSets, removeDirectory } from "#disks/memory/disk-sets.ts";
import { checkDisks } from "#disks/memory/vm-disks.ts";
import { ROOT } from "#disks/memory/host-files.ts";
import type { Daemon } from "./daemon.ts";
import { endUse } from "./host-state.ts";
import { launchGuest } from "./launch.ts";
import { createMachine, type SimulatedMachine } from "./machine.ts";
import { simulatedState } from "./migration.ts";
import { openSnapshotDisks } from "#disks/memory/snapshots.ts";
import { mayStartElsewhere } from "#disks/rules/disk-copy.ts";
import { createVolumes } from "#disks/memory/volumes.ts";
import { succeeds } from "#base/waiting.ts";

interface Parts {
  readonly daemon: Daemon;
  readonly copies: CopyReceiver;
  readonly machines: Map<string, SimulatedMachine>;
  /** The files of a VM's disks belong to one piece of work at a time. */
  readonly inOrder: VmQueues;
}

export function createRuntime(daemon: Daemon): Runtime {
  const { host } = daemon;
  const { files } = host;
  const copies = createCopyReceiver(
    createCopyFiles((vmId) => createReceiverPorts(daemon, vmId)),
    daemon.clock,
  );
  const inOrder = createVmQueues();
  const parts: Parts = { daemon, copies, machines: new Map(), inOrder };

  /** Does `work` in the VM's turn, after a backup has let go of its disks. */
  function withDisks<T>(vmId: string, reason: string, work: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    return inOrder(vmId, () => daemon.withoutReading(vmId, reason, work), signal);
  }

  return {
    driver: "simulated",
    start: async () => ({
      driver: "simulated",
      accelerator: "none",
      acceleratorReason: "simulated machines run nothing",
      kvmUsable: undefined,
      hypervisorVersion: "simulated",
      machineType: "none",
    }),
    recover: () => recover(parts),
    launch: (request, signal) => withDisks(request.vmId, "a start", () => launch(parts, request, signal), signal),
    keepCopy: copies.keep,
    openCopy: copies.open,
    isCopyLeaseHeld: copies.isLeaseHeld,
    endCopyServers: (vmId) => copies.end(vmId),
    closeCopy: copies.close,
    checkCopy: copies.check,
    checkDisks: (vmId, disks) => daemon.wait("call").then(() => checkDisks(host, vmId, disks)),
    probeDrive: () => host.drive.awaitTurn(daemon.clock).then(() => host.drive.writeError),
    countDriveWrites: () => 0,
    readCopyAtRest: (vmId) => readCopyAtRest(createSenderFiles(daemon, vmId)),
    diskSets: createDiskSets(daemon, (vmId) => daemon.withoutReading(vmId, "a move", () => copies.end(vmId))),
    backups: createBackups(daemon, inOrder),
    volumes: createVolumes(
      daemon,
      (vmId, work) => withDisks(vmId, "a change of its volumes", work),
      ({ vmId }) => requireMachine(parts, vmId).diskCopy,
    ),
    keptVmIds: () => daemon.wait("call").then(() => files.keptVmIds()),
    async describe(vmId) {
      await daemon.wait("call");
      const directory = files.vms.get(vmId);
      if (directory === undefined && files.olderOf(vmId).length === 0) return undefined;
      return { description: directory?.description, diskBytes: 0 };
    },
    wasCopy: async (vmId) => files.vms.get(vmId)?.copyDescription !== undefined,
    remove: (vmId) => withDisks(vmId, "its removal", () => remove(parts, vmId)),
    save: (vmId, signal) => daemon.withoutReading(vmId, "a template", () => save(daemon, vmId, signal)),
    suspend: (vmId) => withDisks(vmId, "a suspension", async () => requireMachine(parts, vmId).suspend()),
    isSuspended: (vmId) => daemon.wait("call").then(() => files.vms.get(vmId)?.isSuspended === true),
    listSnapshots: (vmId) => inOrder(vmId, async () => files.vms.get(vmId)?.record.snapshots ?? []),
    listSnapshotEvents: (vmId) => inOrder(vmId, async () => eventsOf(files.vms.get(vmId)?.record ?? noSnapshots)),
    changeSnapshots: (vmId, change, copy) =>
      withDisks(vmId, "a snapshot", () => changeAllSnapshots(parts, vmId, change, copy)),
    logFiles: host.logFiles,
    async setLease(lease) {
      await daemon.callGuardian();
      host.guardian.setLease((host.lease = lease));
      return [];
    },
    leaseKey: () => host.guardian.publicKey,
    async endFencedGuests() {
      await daemon.callGuardian();
      for (const guest of host.guests.values()) if (mayStartElsewhere(guest.request.spec)) guest.end("fenced");
    },
    readSilenceMs: (nodeId, refuses) => daemon.callGuardian().then(() => host.guardian.silenceMsOf(nodeId, refuses)),
    async stop() {
      for (const vmId of host.uses.keys()) endUse(host, vmId, "the end of the node");
      for (const machine of parts.machines.values()) machine.letGo();
      if (host.endsWithDaemon === true) host.guardian.stop();
    },
  };
}

function findMachine({ daemon, machines }: Parts, vmId: string): SimulatedMachine | undefined {
  return daemon.host.guests.has(vmId) ? machines.get(vmId) : undefined;
}

function requireMachine(parts: Parts, vmId: string): SimulatedMachine {
  const machine = findMachine(parts, vmId);
  if (machine === undefined) throw new GuestEndedError();
  return machine;
}

async function recover(parts: Parts): Promise<readonly RecoveredMachine[]> {
  const { daemon, machines, inOrder } = parts;
  const { guests, exits } = daemon.host;
  await daemon.wait("call");
  const recovered: RecoveredMachine[] = [];
  for (const [vmId, end] of exits) if (!guests.has(vmId)) recovered.push({ kind: "exited", vmId, ...end });
  const found = [...guests.values()].map((guest) => ({ guest, machine: createMachine(daemon, guest) }));
  for (const { guest, machine } of found) {
    machines.set(guest.vmId, machine);
    recovered.push({ kind: "running", vmId: guest.vmId, machine });
  }
  for (const { guest, machine } of found) {
    // As in `planAdoption`, a guest that arrives may still belong to the other host.
    const mayGoOn = guest.state !== "arriving" && (guest.hasBegun || (await succeeds(machine.begin())));
    if (!mayGoOn) guest.end("start_failed");
  }
  // If this fails, it is repeated before the next start or change. A restore waits for those, which know the copy.
  for (const vmId of machines.keys()) {
    inOrder(vmId, () => finishSnapshots(openSnapshotDisks(daemon, vmId))).catch(() => undefined);
  }
  return recovered;
}

async function launch(parts: Parts, request: LaunchRequest, signal: AbortSignal): Promise<SimulatedMachine> {
  const { daemon, copies } = parts;
  const { vmId, vmName } = request;
  if (daemon.host.guests.has(vmId)) {
    daemon.host.onEvent({ kind: "misused", message: `VM ${vmName} is launched while it has a machine` });
    throw new BlixardError("HYPERVISOR_FAILED", `a simulated machine of ${vmName} runs already`);
  }
  // The guest that arrives still writes to the copy.
  if (request.arriving === undefined) {
    await copies.close(vmId);
    await finishSnapshots(openSnapshotDisks(daemon, vmId));
  }
  const machine = await launchGuest(daemon, request, signal);
  parts.machines.set(vmId, machine);
  return machine;
}

async function remove({ daemon, copies, machines }: Parts, vmId: string): Promise<void> {
  const { host } = daemon;
  if (host.guests.has(vmId)) {
    host.onEvent({ kind: "misused", message: `VM ${vmId} is removed while its machine runs` });
    throw new BlixardError("VM_STATE_CONFLICT", "a machine that runs cannot be removed");
  }
  await copies.end(vmId);
  machines.delete(vmId);
  host.exits.delete(vmId);
  await removeDirectory(daemon, host.files.vms, vmId);
  host.logFiles.removeOwn(vmId);
  await daemon.beforeChange();
}

/** The files contain nothing of the guest, so a VM from this template boots with empty disks. */
async function save(daemon: Daemon, vmId: string, signal: AbortSignal): Promise<GuestSave> {
  const guest = daemon.requireGuest(vmId);
  if (guest.isSilent || guest.disks.some(({ name }) => name !== ROOT)) {
    throw new BlixardError("TEMPLATE_UNSUPPORTED", "the guest has additional disks or no agent");
  }
  if (guest.state !== "ready") {
    throw new BlixardError("VM_STATE_CONFLICT", "only a guest that is ready and runs can be saved");
  }
  await daemon.beforeGrowth(signal);
  await daemon.callHypervisor(guest);
  const content = Buffer.from(`simulated ${guest.request.instanceId}`);
  const roles: ImageFileRole[] = guest.openDisks.has(ROOT) ? ["memory", "devices", "disk"] : ["memory", "devices"];
  const files = roles.map((role) => ({ role, sizeBytes: content.length }));
  async function* read(): AsyncGenerator<Uint8Array> {
    yield* files.map(() => content);
  }
  return { guest: simulatedState, files, data: read(), [Symbol.asyncDispose]: async () => {} };
}

async function changeAllSnapshots(parts: Parts, vmId: string, change: SnapshotChange, copy: CopyRoute | undefined) {
  const { daemon, copies } = parts;
  const open = (around?: AroundSnapshot) => openSnapshotDisks(daemon, vmId, around);
  // The VM may have come here from a lost node, and not have started yet.
  await copies.end(vmId);
  const host = { open, files: createSenderFiles(daemon, vmId), clock: daemon.clock };
  return changeSnapshotsWithCopy({ ...host, running: findMachine(parts, vmId)?.diskCopy }, change, copy);
}
