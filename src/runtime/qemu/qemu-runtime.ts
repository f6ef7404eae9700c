/**
 * Runs real guests with QEMU. The guardian is their parent process, so they outlive this daemon.
 *
 * The guardian knows which guests run, and every machine here follows its reports. Files of a VM are in
 * `<data>/vms/<id>`. The guardian keeps each exit until the VM is launched again or removed, so `recover` reports it
 * after every restart of the daemon.
 *
 *   start:   tools → probe → guardian
 *   launch:  disks → network → guardian starts QEMU → its monitor answers → the virtual CPUs run
 *   recover: the guardian's list → machines, exits
 *   stop:    disconnects; guests keep running; a guardian without guests exits
 */
import { rm } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { join, resolve } from "node:path";
import { ensureGuardian, type GuardianProgram } from "#guardian/ensure-guardian.ts";
import { nodeStartGuardian } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { changeSnapshots, finishSnapshots, type SnapshotDisks } from "../change-snapshots.ts";
import type { LaunchRequest, Runtime } from "../runtime.ts";
import { createVmQueues, takeTurn } from "../vm-queues.ts";
import { watchBridges } from "./network/bridge-watch.ts";
import { createEndedGuests } from "./machine/ended-guests.ts";
import { createEgressGuard } from "./network/egress-guard.ts";
import { createGuardianLink } from "./monitor/guardian-link.ts";
import { createCopyServer } from "./transfer/copy-server.ts";
import { listKeptVmIds, readKeptVm } from "./disks/vm-description.ts";
import { launchVm } from "./launch/launch.ts";
import type { LaunchHost } from "./machine/launch-host.ts";
import { type HostOptions, prepareHost } from "./launch/prepare-host.ts";
import type { QemuMachine } from "./machine/qemu-machine.ts";
import { createQemuMachines } from "./qemu-machines.ts";
import { createRenewalQueue } from "./guest/renewal-queue.ts";
import { discardCapture, type TemplateFiles, captureTemplate } from "./saved/capture-template.ts";
import { openSnapshotDisks, readSnapshotRecord } from "./saved/snapshot-disks.ts";
import { stayConnected } from "./monitor/stay-connected.ts";
import { isSuspended, suspendGuest } from "./saved/suspended-guest.ts";
import { vmDirectoryOf } from "./host/vm-directory.ts";
import { readVmLog } from "./machine/vm-log.ts";
import { removeLeftTap } from "./network/vm-network.ts";

export interface QemuRuntimeOptions extends Omit<HostOptions, "vmsDir" | "runDir"> {
  /** Contains `vms/` and `guardian/`. The caller must have locked it. */
  readonly dataDir: string;
  /**
   * For sockets, so its path must be short: see `MAXIMUM_SOCKET_PATH_BYTES`. Users that run guests must have access.
   */
  readonly runDir: string;
  /** Undefined: a service manager runs the guardian, so it is never started here. */
  readonly guardianProgram: GuardianProgram | undefined;
  /** Script of Blixard's agent, for guests that have cloud-init but not the agent. */
  readonly guestAgentPath: string;
  /** Allows guests with egress to connect to this host. Default: the kernel blocks this. */
  readonly egressToHost?: boolean;
  readonly telemetry: Telemetry;
}

export interface QemuRuntime extends Runtime {
  launch(request: LaunchRequest, signal: AbortSignal): Promise<QemuMachine>;
  save(vmId: string, signal: AbortSignal): Promise<TemplateFiles>;
  readonly vmsDir: string;
  /** After the start. */
  host(): Promise<LaunchHost>;
}

export function createQemuRuntime(options: QemuRuntimeOptions): QemuRuntime {
  const { clock, telemetry, tools, isRoot } = options;
  // The guardian has another working directory, so paths must be absolute.
  const dataDir = resolve(options.dataDir);
  const runDir = resolve(options.runDir);
  const vmsDir = join(dataDir, "vms");
  const ended = createEndedGuests(tools, telemetry);
  const copies = createCopyServer(vmsDir, startedHost);
  const egressGuard =
    options.egressToHost === true ? undefined : createEgressGuard({ tools, isRoot, clock, logger: telemetry.logger });
  const machines = createQemuMachines({
    vmsDir,
    ended,
    egressGuard,
    userOf: (vmId) => startedHost().confinement.userOf(vmId),
    client: () => link.client(),
    clock,
    telemetry,
  });
  const bridges = watchBridges({ guests: machines.bridged, tools, clock, logger: telemetry.logger });
  /** The files of a VM's disks belong to its machine, or to a change of its snapshots. */
  const inOrder = createVmQueues();
  /** There is room for the files of one saved guest for each VM. */
  const saves = createVmQueues();
  let host: LaunchHost | undefined;

  const link = createGuardianLink({
    ensure: (onExited) =>
      ensureGuardian({ ...guardianPaths(dataDir, runDir), program: options.guardianProgram, onExited }),
    onExited: machines.onExited,
    onReconnected: machines.onReconnected,
    clock,
    telemetry,
  });

  async function acknowledgeEarlierExits({ vmId, instanceId }: LaunchRequest): Promise<void> {
    const message = "could not acknowledge an earlier exit to the guardian";
    const report = (error: unknown): void => telemetry.logger.warn(message, { "blixard.vm.id": vmId }, error);
    await ended.acknowledge(vmId, link.client, instanceId).catch(report);
  }

  function startedHost(): LaunchHost {
    if (host === undefined) throw new BlixardError("INTERNAL", "the runtime has not been started");
    return host;
  }

  const snapshotDisksOf = (vmId: string): SnapshotDisks =>
    openSnapshotDisks({
      vmId,
      directory: vmDirectoryOf(vmsDir, vmId),
      machine: machines.find(vmId),
      host: startedHost(),
    });

  /** Never rejects. What fails is repeated before the next start or change. */
  async function recoverSnapshots(vmId: string): Promise<void> {
    const disks = snapshotDisksOf(vmId);
    try {
      const { tagCount } = await disks.readRecord();
      // The guest may not have answered before the earlier daemon ended.
      if (tagCount > 0) void succeeds(machines.find(vmId)?.snapshots.thaw() ?? Promise.resolve());
      await finishSnapshots(disks);
    } catch (error) {
      telemetry.logger.warn("could not complete a change of a VM's snapshots", { "blixard.vm.id": vmId }, error);
    }
  }

  const currentHost = async (): Promise<LaunchHost> => withInstalledVersion(startedHost());

  return {
    driver: "qemu",
    vmsDir,
    host: currentHost,
    async start() {
      const prepared = await prepareHost({ ...options, runDir, vmsDir });
      host = {
        ...prepared,
        guestAgentPath: options.guestAgentPath,
        telemetry,
        egressGuard,
        renewals: createRenewalQueue(availableParallelism(), clock),
        client: link.client,
        adopt: machines.adopt,
      };
      await telemetry.tracing.span(nodeStartGuardian, { attributes: {} }, async (span) => {
        span.setAttributes({ "blixard.guardian.adopted": (await link.start()).adopted });
      });
      bridges.start();
      return host.capabilities;
    },

    async recover() {
      const recovered = await machines.recover(await link.client());
      for (const { vmId } of recovered) {
        void inOrder(vmId, () => recoverSnapshots(vmId));
        // If this fails, the next template of the guest or its removal does it.
        void succeeds(saves(vmId, () => discardCapture(machines.find(vmId), vmDirectoryOf(vmsDir, vmId), clock)));
      }
      return recovered;
    },

    async launch(request, signal) {
      const { vmId } = request;
      const directory = vmDirectoryOf(vmsDir, vmId);
      const launch = async (): Promise<QemuMachine> => {
        await Promise.all([copies.end(vmId), ended.tapsRemoved(vmId)]);
        await finishSnapshots(snapshotDisksOf(vmId));
        const machine = await launchVm(request, directory, await currentHost(), signal);
        const connect = async (): Promise<void> => machine.connect(await link.client());
        void stayConnected({ machine, connect, clock, logger: telemetry.logger });
        await acknowledgeEarlierExits(request);
        return machine;
      };
      return inOrder(vmId, () => machines.whileLaunching(request, launch), signal);
    },

    keepCopy: copies.keep,
    openCopy: copies.open,
    keptVmIds: () => listKeptVmIds(vmsDir),
    describe: (vmId) => readKeptVm(vmDirectoryOf(vmsDir, vmId)),

    remove: (vmId) =>
      inOrder(vmId, async () => {
        if (machines.find(vmId) !== undefined) {
          throw new BlixardError("VM_STATE_CONFLICT", "a machine that runs cannot be removed");
        }
        await Promise.all([copies.end(vmId), ended.tapsRemoved(vmId)]);
        await removeLeftTap(vmId, tools);
        await ended.acknowledge(vmId, link.client);
        await rm(vmDirectoryOf(vmsDir, vmId).root, { recursive: true, force: true });
      }),

    async save(vmId, signal) {
      const directory = vmDirectoryOf(vmsDir, vmId);
      const end = await takeTurn(saves, vmId, signal);
      try {
        const saved = await captureTemplate({
          machine: machines.require(vmId),
          directory,
          host: await currentHost(),
          signal,
        });
        return {
          ...saved,
          async [Symbol.asyncDispose]() {
            try {
              await saved[Symbol.asyncDispose]();
            } finally {
              end();
            }
          },
        };
      } catch (error) {
        end();
        throw error;
      }
    },

    suspend: (vmId) =>
      inOrder(vmId, () => suspendGuest(machines.require(vmId), vmDirectoryOf(vmsDir, vmId), startedHost())),
    isSuspended: async (vmId) => isSuspended(vmDirectoryOf(vmsDir, vmId)),

    listSnapshots: (vmId) =>
      inOrder(vmId, async () => (await readSnapshotRecord(vmDirectoryOf(vmsDir, vmId))).snapshots),

    changeSnapshots: (vmId, change) => inOrder(vmId, () => changeSnapshots(snapshotDisksOf(vmId), change, clock)),

    readLog(vmId, readOptions, signal) {
      const { root: logDir } = vmDirectoryOf(vmsDir, vmId);
      return readVmLog({ ...readOptions, vmId, logDir, client: link.client, clock, signal });
    },

    setDeadline: (uptimeMs) => link.setDeadline(uptimeMs === undefined ? undefined : uptimeMs / 1000),

    async stop() {
      machines.letGo();
      egressGuard?.stop();
      await Promise.all([copies.stop(), bridges.stop()]);
      await link.stop();
    },
  };
}

/** Running guests keep their QEMU, and new ones get the installed one. */
async function withInstalledVersion(host: LaunchHost): Promise<LaunchHost> {
  return { ...host, capabilities: { ...host.capabilities, hypervisorVersion: await host.readVersion() } };
}

function guardianPaths(dataDir: string, runDir: string) {
  return { stateDir: join(dataDir, "guardian"), socketPath: join(runDir, "guardian.sock") };
}
