/**
 * The machines of this host. The guardian reports which guests there are, also those of earlier daemons, and how they
 * ended.
 */
import type { GuardianClient } from "#guardian/guardian-client.ts";
import type { GuestExit, GuestReport } from "#guardian/protocol.ts";
import { BlixardError } from "#base/errors.ts";
import { isFrozen } from "#model/cluster/guest-lease.ts";
import { readIdentity } from "#process/identity.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { LaunchRequest, RecoveredMachine } from "../runtime.ts";
import { GuestEndedError } from "#disks/protocol/volumes.ts";
import type { MachineEnvironment, MachineSecrets } from "./machine/machine-effects.ts";
import type { BridgedGuest } from "./network/bridge-watch.ts";
import type { EgressGuard } from "#network/egress/egress-guard.ts";
import type { EndedGuests } from "./machine/ended-guests.ts";
import { findComplaints, planVmExit } from "./machine/exit-cause.ts";
import { type InstanceNote, noteOf } from "./plan/instance-note.ts";
import { createQemuMachine, type QemuMachine } from "./machine/qemu-machine.ts";
import { connectAgain } from "./monitor/stay-connected.ts";
import { invalidateResumeSource } from "./saved/resume-source.ts";
import { vmDirectoryOf } from "./host/vm-directory.ts";
import { describeHiddenRange } from "#model/vm/vm-network.ts";
import { SecretMask } from "#model/secret/secret-mask.ts";
import { readVmDescription } from "#disks/qemu/vm-description.ts";
import { maskOf } from "../hidden-values.ts";

export interface QemuMachinesOptions extends MachineEnvironment {
  readonly vmsDir: string;
  readonly ended: EndedGuests;
  readonly egressGuard: EgressGuard | undefined;
}

export interface QemuMachines {
  /** Creates the machine of a guest that the guardian has. */
  add(report: GuestReport, note: InstanceNote, secrets: MachineSecrets): QemuMachine;
  /** Finds what earlier daemons left. */
  recover(client: GuardianClient, reports: readonly GuestReport[]): Promise<readonly RecoveredMachine[]>;
  onExited(report: GuestReport): void;
  onStderr(report: GuestReport): void;
  onFreeze(report: GuestReport): void;
  /** Connected again, perhaps to another guardian, which also reports guests of the previous one. */
  onReconnected(client: GuardianClient, reports: readonly GuestReport[]): void;
  /** @throws BlixardError HYPERVISOR_FAILED if the VM has a machine; errors of `launch` */
  whileLaunching<T>(request: LaunchRequest, launch: () => Promise<T>): Promise<T>;
  find(vmId: string): QemuMachine | undefined;
  /** @throws BlixardError VM_STATE_CONFLICT */
  require(vmId: string): QemuMachine;
  bridged(): Generator<BridgedGuest>;
  /** The daemon stops, and the guests keep running. */
  letGo(): void;
}

export function createQemuMachines(options: QemuMachinesOptions): QemuMachines {
  const { vmsDir, ended, egressGuard, client: currentClient, clock, telemetry } = options;
  const machines = new Map<string, QemuMachine>();
  const launching = new Set<string>();
  /** Keeps each VM's last exit while its guest has no machine here (yet). */
  const earlyEnds = new Map<string, GuestReport>();
  const session = sessionName();

  function find(vmId: string): QemuMachine | undefined {
    return machines.values().find((machine) => machine.vmId === vmId);
  }

  function add(report: GuestReport, note: InstanceNote, secrets: MachineSecrets): QemuMachine {
    const directory = vmDirectoryOf(vmsDir, report.vmId);
    const beforeRunning = (): Promise<void> => invalidateResumeSource(directory, note);
    const machine = createQemuMachine({ ...options, ...secrets, report, note, directory, beforeRunning, session });
    machines.set(report.instanceId, machine);
    onStderr(report);
    // An earlier daemon has reported the freezes that are over.
    if (isFrozen(report.freeze)) machine.followFreeze(report.freeze);
    const hidden = note.machine.plan.network?.kind === "user" ? describeHiddenRange(note.egressRanges) : undefined;
    if (hidden !== undefined) machine.warn(hidden);
    const early = earlyEnds.get(report.vmId);
    const exit = report.exit ?? (early?.instanceId === report.instanceId ? early.exit : undefined);
    if (exit !== undefined) endMachine(report.instanceId, exit);
    return machine;
  }

  function onStderr({ instanceId, stderrTail = "" }: GuestReport): void {
    for (const message of findComplaints(stderrTail)) machines.get(instanceId)?.warn(message);
  }

  function endMachine(instanceId: string, exit: GuestExit): void {
    const machine = machines.get(instanceId);
    if (machine === undefined) return;
    machines.delete(instanceId);
    egressGuard?.release(machine.vmId);
    ended.add(machine, machine.note);
    machine.end(exit);
  }

  function onReconnected(client: GuardianClient, reports: readonly GuestReport[]): void {
    const known = new Map(reports.map((report) => [report.instanceId, report]));
    for (const machine of machines.values()) {
      const report = known.get(machine.instanceId);
      if (report === undefined) endMachine(machine.instanceId, lostExit(clock.now()));
      else if (report.exit !== undefined) endMachine(machine.instanceId, report.exit);
      else if (isFrozen(report.freeze) || isFrozen(machine.freeze)) machine.followFreeze(report.freeze);
    }
    for (const report of reports) {
      if (machines.has(report.instanceId)) continue;
      // The launch of this guest failed because the connection was lost.
      if (report.exit !== undefined) ended.addReplaced(report);
      else if (!launching.has(report.vmId))
        telemetry.tasks.run({ name: "hypervisor", vmId: report.vmId }, () => endUnknown(report, client, telemetry));
    }
  }

  async function recoverMachine(report: GuestReport, client: GuardianClient): Promise<RecoveredMachine> {
    const note = noteOf(report);
    const secrets =
      note.machine.plan.hasSecrets || note.takesPlans ? await client.readSecrets(report.instanceId) : undefined;
    // The guest has the settings of its launch, whatever the cluster wants by now.
    const launched = await readVmDescription(vmDirectoryOf(vmsDir, report.vmId).description);
    const secretMask = launched === undefined ? new SecretMask(secrets) : maskOf({ ...launched, secrets });
    const machine = add(report, note, { secrets, secretMask });
    if (note.isEgressGuarded) await closeEgressAgain(report, note, client, options);
    let isWatched = false;
    const connect = async (): Promise<void> => {
      await machine.connect(await currentClient());
      if (!isWatched) await machine.adopt();
      isWatched = true;
    };
    await connectAgain({ machine, connect, clock, telemetry });
    return { kind: "running", vmId: report.vmId, machine };
  }

  function recoverEnd(report: GuestReport, exit: GuestExit): RecoveredMachine {
    const { vmId, instanceId } = report;
    ended.add(report, noteOf(report));
    return { kind: "exited", vmId, instanceId, exit: planVmExit(exit, noteOf(report)) };
  }

  return {
    add,
    async recover(client, all) {
      const reports = latestOfEachVm(all, ended.addReplaced);
      return Promise.all(
        reports.map(async (report) =>
          report.exit === undefined ? recoverMachine(report, client) : recoverEnd(report, report.exit),
        ),
      );
    },
    onExited(report) {
      const { vmId, instanceId, exit } = report;
      if (exit === undefined) return;
      if (machines.has(instanceId)) return endMachine(instanceId, exit);
      // The guardian has reported this before its reply to the launch, or to the request for all guests. Or the reply was
      // too late, and nobody waits for it any more.
      earlyEnds.set(vmId, report);
      ended.addReplaced(report);
    },
    onStderr,
    onFreeze: ({ instanceId, freeze }) => machines.get(instanceId)?.followFreeze(freeze),
    onReconnected,
    async whileLaunching({ vmId, vmName }, launch) {
      if (launching.has(vmId) || find(vmId) !== undefined) {
        throw new BlixardError("HYPERVISOR_FAILED", `a machine of ${vmName} runs already`);
      }
      launching.add(vmId);
      try {
        return await launch();
      } finally {
        launching.delete(vmId);
        earlyEnds.delete(vmId);
        if (find(vmId) === undefined) egressGuard?.release(vmId);
      }
    },
    find,
    require(vmId) {
      const machine = find(vmId);
      if (machine !== undefined) return machine;
      throw new GuestEndedError();
    },
    *bridged() {
      for (const { vmId, note } of machines.values()) {
        const { tapName, bridge } = note;
        if (tapName !== undefined && bridge !== undefined) yield { vmId, tapName, bridge };
      }
    },
    letGo() {
      for (const machine of machines.values()) machine.letGo();
      machines.clear();
    },
  };
}

async function endUnknown({ vmId, instanceId }: GuestReport, client: GuardianClient, { logger }: Telemetry) {
  logger.warn("stopping a guest whose start failed", { "blixard.vm.id": vmId });
  await client.kill(instanceId, { reason: "start_failed", graceMs: 0 }).catch(() => undefined);
}

/** The rules may have been removed while no daemon ran. */
async function closeEgressAgain(
  { vmId }: GuestReport,
  { egressRanges: ranges }: InstanceNote,
  { hello: { networkNamespace } }: GuardianClient,
  { egressGuard, host, telemetry: { logger } }: QemuMachinesOptions,
): Promise<void> {
  await egressGuard
    ?.close({ owner: vmId, groupId: host.confinement.egressGroupOf(vmId), ranges, networkNamespace, isRunning: true })
    .catch((error: unknown) =>
      logger.error("a guest may reach this host's own services", { "blixard.vm.id": vmId }, error),
    );
}

/** Running guests come before exits, and later exits before earlier ones. */
function latestOfEachVm(
  reports: readonly GuestReport[],
  onOlder: (report: GuestReport) => void,
): readonly GuestReport[] {
  const latest = new Map<string, GuestReport>();
  for (const report of reports) {
    const other = latest.get(report.vmId);
    const isNewer = other === undefined || report.exit === undefined || isLaterEnd(report, other);
    if (isNewer && other !== undefined) onOlder(other);
    if (isNewer) latest.set(report.vmId, report);
    else onOlder(report);
  }
  return [...latest.values()];
}

function isLaterEnd(report: GuestReport, other: GuestReport): boolean {
  return other.exit !== undefined && report.startTimeMs > other.startTimeMs;
}

function lostExit(timeMs: number): GuestExit {
  return { timeMs, reason: "guardian_lost", stderrTail: "", channelTails: {} };
}

/** The name is different for every daemon on this host. */
function sessionName(): string {
  const identity = readIdentity(process.pid);
  return `${identity?.pid ?? 0}-${identity?.startTicks ?? 0}`;
}
