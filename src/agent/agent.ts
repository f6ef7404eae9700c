/**
 * Runs the VMs of this node. It gets assignments from the control plane (a port, never the store), brings the VMs to
 * the assigned states, and reports their status. The daemon starts it after the runtime and before the API, which uses
 * it for logs and consoles.
 *
 *   start: recover machines ─► register ─► watch ─► first snapshot ─► ready
 *   then:  assignments ─► one supervisor per VM (assigned-vms.ts) ─► runtime; statuses ─► reporter ─► control plane
 *   stop:  guests keep running, and the lease expires
 */
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { DEFAULT_SCRUB_INTERVAL_MS, incomingCopyOf } from "#disks/rules/disk-copy.ts";
import { BlixardError } from "#base/errors.ts";
import type { Charts } from "#model/usage.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import type { VmAssignment, VmState, VmStatus } from "#model/vm/vm.ts";
import type { VolumeFile } from "#disks/rules/vm-volumes.ts";
import { backoffMs, succeeds, unlessAborted, withDeadline } from "#base/waiting.ts";
import { COPY_CHANNEL, VOLUME_CHANNEL } from "#runtime/other-hosts.ts";
import type { GuestState, Machine, Runtime, RuntimeCapabilities } from "#runtime/runtime.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { AssignmentEvent, ControlPlane, PeerNodes, Heartbeat } from "./control-plane.ts";
import { type AssignedVms, createAssignedVms } from "./assigned-vms.ts";
import { createDriveWatch } from "./node/drive-watch.ts";
import { createHeartbeats } from "./node/heartbeat.ts";
import type { ImageSource } from "./image-source.ts";
import { createRecordKeeper } from "./log/keep-records.ts";
import { createLogCourier, type LogCourier } from "./log/log-courier.ts";
import { readVmLog } from "./log/read-log.ts";
import { createLogSearch } from "./log/search-logs.ts";
import type { Guests, Machines, NodeLogs } from "./machines.ts";
import { createLaunchGate, type LaunchGate } from "./node/launch-gate.ts";
import type { NodeLeaseOptions } from "./node/node-lease.ts";
import type { NodeServices } from "./node/node-networks.ts";
import { createSlots } from "#base/slots.ts";
import { createStatusReporter } from "./node/status-reporter.ts";
import type { HostTotals } from "./usage/usage-rates.ts";
import { createUsageRecorder, type UsageRecorder } from "./usage/usage-recorder.ts";
import { createGuests } from "./vm/guest-command.ts";
import { keepsCopy } from "./state/plan-vm-step.ts";
import type { VmEnvironment } from "./vm/vm-environment.ts";
import { changeVmSnapshots } from "#disks/node/vm-snapshots.ts";
import type { VmSupervisor } from "./vm/vm-supervisor.ts";
import { createVmTelemetry } from "./vm/vm-telemetry.ts";
import { diskLimitOf } from "#disks/rules/copy-limits.ts";
import { createInnerVms } from "./vm/inner-vms.ts";

export interface AgentOptions
  extends Pick<VmEnvironment, "openGuestEndpoint">, Pick<NodeLeaseOptions, "witnessBind" | "listNodes"> {
  /** When its `server` or what it offers to guests changes, the node registers again. */
  readonly registration: () => NodeRegistration;
  /** The run of the daemon, under which the control plane stores its reports. */
  readonly instanceId: string;
  readonly capabilities: RuntimeCapabilities;
  readonly runtime: Runtime;
  readonly images: ImageSource;
  readonly controlPlane: ControlPlane;
  readonly clock: Clock;
  /** Uptime of the host, including time in suspension. */
  readonly readUptimeMs: () => number;
  readonly readHostTotals: () => HostTotals;
  readonly random: () => number;
  /** A new ID for each run of a guest. */
  readonly newInstanceId: () => string;
  readonly telemetry: Telemetry;
  /** Called after each confirmed heartbeat with the servers of the cluster and this node's role. */
  readonly onGrant?: (grant: LeaseGrant) => void;
  readonly charts: Charts;
  /** The limit of each VM's log. */
  readonly logBytes?: number;
  readonly peerNodes: PeerNodes;
  /** Serves `VOLUME_CHANNEL`. */
  readonly openVolume?: (volumeId: string, nodeId: string) => Duplex;
  /** Default: a week. */
  readonly scrubIntervalMs?: number;
  /** Absent: the node has no private networks. */
  readonly services?: NodeServices;
}

export interface Agent extends NodeLogs, Machines, Guests {
  /**
   * Resolves when machines of an earlier daemon are supervised and the first assignments have been applied.
   * @throws BlixardError when the runtime or the control plane cannot be used; the reason of `signal`
   */
  start(signal?: AbortSignal): Promise<void>;
  /** Lets members of services finish their requests, and lets paused guests run. Only `stop` may follow. */
  prepareForHostShutdown(options: { readonly timeoutMs: number }): Promise<void>;
  /** Waits up to `timeoutMs` until pending statuses are stored. Guests keep running. */
  stop(options: { readonly timeoutMs: number }): Promise<void>;
  /** VMs of this node and their allocated resources. */
  readonly vms: readonly AgentVm[];
  readonly lastHeartbeat: Heartbeat | undefined;
  /** It measures only when it is called. */
  readonly usage: UsageRecorder;
  /**
   * Resolves when there is a machine for the guest that another node will send.
   * @throws BlixardError VM_NOT_ON_NODE if this node does not expect it (yet); what the launch throws
   */
  receiveGuest(vmId: string, epoch: number, state: GuestState): Promise<void>;
  /** A VM of this node may still turn its disk into this file of a detached volume, even if it has left the node since. */
  mayMakeFile(file: VolumeFile): boolean;
  readonly appendLog: LogCourier["receive"];
  /** Connections of another node to the machine for its guest, or to the copy of its disks. @throws BlixardError VM_NOT_ON_NODE */
  openChannel(vmId: string, fromNodeId: string, channel: number): Promise<Duplex>;
}

export interface AgentVm {
  readonly vmId: string;
  readonly vmName: string;
  readonly project: string;
  readonly status: VmStatus;
  readonly assignment: VmAssignment | undefined;
  readonly machine: Machine | undefined;
  readonly olderDiskBytes?: number;
}

/** A launch lasts from fetching the image until the hypervisor runs. One project gets half of them. */
export const MAXIMUM_CONCURRENT_LAUNCHES = 8;
const MAXIMUM_CONCURRENT_JOB_LAUNCHES = 4;
const WATCH_RETRY = { initialMs: 200, maximumMs: 5000 };

export function createAgent(options: AgentOptions): Agent {
  const { runtime, controlPlane, clock, telemetry, capabilities } = options;
  const { id: nodeId } = options.registration();
  const stopped = new AbortController();
  const launches = createLaunchGate(
    createSlots(MAXIMUM_CONCURRENT_LAUNCHES),
    createSlots(MAXIMUM_CONCURRENT_JOB_LAUNCHES),
  );
  const reporter = createStatusReporter({
    reportStatus: (report, signal) => controlPlane.reportStatus(report, signal),
    clock,
    telemetry,
  });
  const drive = createDriveWatch({ ...options, stopped: stopped.signal, onChange: () => link.hurry() });
  const { logFiles } = runtime;
  const logs = createLogCourier({
    ...options,
    logFiles,
    findVm: (vmId) => (vms.get(vmId)?.status.removed === false ? vms.get(vmId) : undefined),
    stopped: stopped.signal,
  });
  const environment: VmEnvironment = {
    get identity() {
      return { nodeId, driver: capabilities.driver, accelerator: capabilities.accelerator };
    },
    capabilities,
    runtime,
    images: options.images,
    readVmSecrets: (vmId, generation) => controlPlane.readVmSecrets(vmId, generation),
    resolveImage: (name, digest) => controlPlane.resolveImage(name, digest),
    endMigration: (vmId, epoch, end) => controlPlane.endMigration(vmId, epoch, end),
    changeDiskCopy: (vmId, change) => controlPlane.changeDiskCopy(vmId, change),
    changeVolume: (change) => controlPlane.changeVolume(change),
    permitJobStart: (vmId, instanceId) => controlPlane.permitJobStart(vmId, instanceId),
    askRestartTurn: (vmId, failedMs) => controlPlane.askRestartTurn(vmId, failedMs),
    peerNodes: options.peerNodes,
    openGuestEndpoint: options.openGuestEndpoint,
    logs,
    keepRecords: createRecordKeeper(logFiles, clock, telemetry.metrics),
    services: options.services ?? { checksOf: () => undefined, drainOf: () => Promise.resolve(undefined) },
    reporter,
    clock,
    newInstanceId: options.newInstanceId,
    scrubIntervalMs: options.scrubIntervalMs ?? DEFAULT_SCRUB_INTERVAL_MS,
    launches,
    innerVms: createInnerVms({ listVms: () => vms.list(), clock, tasks: telemetry.tasks, stopped: stopped.signal }),
    drive,
    vmTelemetry: createVmTelemetry(telemetry, nodeId),
  };
  const vms = createAssignedVms(environment);
  options.services?.onChecks((vmId, checks) => vms.get(vmId)?.setChecks(checks));
  const usage = createUsageRecorder({
    vms: () => vms.list(),
    readHost: options.readHostTotals,
    charts: options.charts,
    clock,
  });
  usage.onReading(({ vm, guest }) => guest && vms.get(vm.vmId)?.guestSignals.reportSystem(guest));
  const registration = (): NodeRegistration => ({ ...options.registration(), driveFault: drive.fault });
  const link = createControlLink({ ...options, registration }, launches, vms, stopped.signal, (event) => {
    vms.follow(event);
    logs.follow(event);
  });

  return {
    ...createVmAccess(environment, vms, logs, options),
    async start(signal) {
      const runningGuests = await vms.recover();
      signal?.throwIfAborted();
      drive.start();
      await link.start(runningGuests, signal);
    },
    prepareForHostShutdown: ({ timeoutMs }) =>
      withDeadline(clock, timeoutMs, undefined, async (late) => {
        await succeeds(unlessAborted(Promise.all(vms.list().map((vm) => vm.prepareForHostShutdown(late))), late));
        for (const { machine } of vms.list()) if (machine !== undefined) environment.innerVms.expectEnd(machine);
      }),
    async stop({ timeoutMs }) {
      stopped.abort(new BlixardError("SHUTTING_DOWN", "the node is stopping"));
      await Promise.all([link.stop(), vms.stop()]);
      await withDeadline(clock, timeoutMs, undefined, (signal) => reporter.flush(signal));
      await reporter.stop();
    },
    get vms() {
      return vms.list();
    },
    get lastHeartbeat() {
      return link.lastHeartbeat();
    },
    mayMakeFile: (file) => vms.list().some((vm) => vm.mayMakeFile(file)),
    appendLog: logs.receive,
    deleteLogs: logs.deleteLogs,
    countUnsentLogs: logs.countUnsentLogs,
    searchLogs: createLogSearch({ logFiles, logs, clock }),
    usage,
  };
}

/** Keeps the node's lease, and follows its assignments while it has one. */
function createControlLink(
  options: AgentOptions,
  launches: LaunchGate,
  vms: Pick<AssignedVms, "list">,
  stopped: AbortSignal,
  onEvent: (event: AssignmentEvent) => void,
) {
  const { runtime, controlPlane, clock, telemetry, registration } = options;
  /** Watches assignments. It ends with the lease, because they may then be outdated. */
  let watch = new AbortController();
  let registered = Promise.withResolvers<void>();
  registered.resolve();
  let hasFoundGuests = false;
  let hasSnapshot = false;
  const listThawable = (): readonly Machine[] => vms.list().flatMap(({ thawableMachine }) => thawableMachine ?? []);
  const heartbeats = createHeartbeats({
    controlPlane,
    registration: () => ({ ...registration(), ...(hasFoundGuests ? {} : { emptyInstanceId: options.instanceId }) }),
    runtime,
    witnessBind: options.witnessBind,
    listNodes: options.listNodes,
    async onLeaseLost() {
      registered = Promise.withResolvers();
      watch.abort();
      await launches.close();
    },
    async onRemoved() {
      await launches.close();
      // Their successors run elsewhere. A new snapshot opens the gate, if a server should accept the node after all.
      await runtime.endFencedGuests();
      watch.abort();
    },
    onReturned: () => registered.resolve(),
    onGrant: options.onGrant ?? (() => undefined),
    onConfirmed() {
      launches.readmit();
      // Only a snapshot from after this heartbeat shows that frozen guests have not moved.
      if (hasSnapshot && listThawable().length > 0) watch.abort();
    },
    clock,
    readUptimeMs: options.readUptimeMs,
    telemetry,
  });
  const firstSnapshot = Promise.withResolvers<void>();
  const warning = "lost the watch on assignments; retrying";
  const retried = { clock, backoff: WATCH_RETRY, random: options.random, signal: stopped };
  const watching = telemetry.tasks.repeat({ name: "assignments", warning, ...retried }, watchAssignments);

  async function watchAssignments(stopping: AbortSignal, onProgress: () => void): Promise<number> {
    await unlessAborted(registered.promise, stopping);
    watch = new AbortController();
    const { signal } = watch;
    hasSnapshot = false;
    const askedUptimeMs = options.readUptimeMs();
    try {
      for await (const event of controlPlane.watchAssignments(AbortSignal.any([stopping, signal]))) {
        if (signal.aborted) break;
        onEvent(event);
        onProgress();
        if (event.kind !== "snapshot") continue;
        hasSnapshot = true;
        for (const machine of listThawable())
          telemetry.tasks.run({ name: "guardian", vmId: machine.vmId }, () => machine.thaw(askedUptimeMs));
        launches.open();
        firstSnapshot.resolve();
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    }
    return backoffMs(0, WATCH_RETRY, options.random);
  }

  return {
    async start(runningGuests: number, signal: AbortSignal | undefined): Promise<void> {
      hasFoundGuests = runningGuests > 0;
      await heartbeats.start(signal);
      watching.start();
      await unlessAborted(firstSnapshot.promise, signal);
    },
    stop: () => Promise.all([watching.stop(), heartbeats.stop()]),
    hurry: () => heartbeats.hurry(),
    lastHeartbeat: () => heartbeats.last,
  };
}

/** Answers the calls of users and of other nodes about single VMs. */
function createVmAccess(
  environment: VmEnvironment,
  vms: AssignedVms,
  logs: LogCourier,
  { openVolume }: AgentOptions,
): Machines & Guests & Pick<Agent, "receiveGuest" | "openChannel"> {
  const { runtime, clock, identity } = environment;
  const { telemetry } = environment.vmTelemetry;
  const { logFiles } = runtime;

  function requireVm(vmId: string): VmSupervisor {
    const supervisor = vms.get(vmId);
    if (supervisor !== undefined) return supervisor;
    throw notHere(vmId);
  }

  function notHere(vmId: string): BlixardError {
    return new BlixardError("VM_NOT_ON_NODE", `VM ${vmId} is not on node ${identity.nodeId}`, {
      hint: `\`blixard vm get ${vmId}\` shows where it is, or why it does not start.`,
    });
  }

  function requireMachine(vmId: string): Machine {
    const { machine, status, vmName } = requireVm(vmId);
    if (machine !== undefined) return machine;
    throw cannotAnswer(vmName, status.state, `Start it first: \`blixard vm start ${vmName}\`.`);
  }

  /** Also refuses a halted guest, for which the caller would wait forever. */
  function requireActiveMachine(vmId: string): Machine {
    const { assignment, status, vmName } = requireVm(vmId);
    const machine = requireMachine(vmId);
    if (status.state !== "paused") return machine;
    const isWanted = assignment?.desiredState === "paused";
    const hint = isWanted
      ? `Resume it first: \`blixard vm resume ${vmName}\`.`
      : `\`blixard vm get ${vmName}\` says why.`;
    throw cannotAnswer(vmName, status.state, hint);
  }

  return {
    async *readLog(vmId, logOptions, signal) {
      const { assignment, status } = requireVm(vmId);
      const epoch = assignment?.epoch ?? status.epoch;
      // The VM is coming back, and the supervisor is still that of its earlier placement here.
      if (logOptions.earlier?.some((stay) => stay.epoch === epoch) === true) throw notHere(vmId);
      await logs.trim(vmId);
      yield* readVmLog({ logFiles, vmId, epoch, clock }, logOptions, signal);
    },
    openConsole: async (vmId, signal) => requireMachine(vmId).console(signal),
    openSsh: async (vmId, signal) => requireActiveMachine(vmId).ssh(signal),
    ...createGuests(environment.vmTelemetry, (vmId) => {
      const { vmName, project, guestSignals, assignment } = requireVm(vmId);
      const { guest } = requireActiveMachine(vmId);
      return { vmId, vmName, project, guest, disks: assignment?.spec.disks ?? [], onBegin: guestSignals.beginCommand };
    }),
    receiveGuest: async (vmId, epoch, state) => requireVm(vmId).receive(epoch, state),
    async openChannel(vmId, fromNodeId, channel) {
      if (channel === VOLUME_CHANNEL && openVolume !== undefined) return openVolume(vmId, fromNodeId);
      const { assignment, machine } = requireVm(vmId);
      const sender =
        assignment && keepsCopy(assignment) ? (incomingCopyOf(assignment) ?? assignment.migration) : undefined;
      if (channel === COPY_CHANNEL && assignment !== undefined && sender?.fromNodeId === fromNodeId) {
        return runtime.openCopy(vmId, (disk) => {
          const latest = requireVm(vmId).assignment;
          return diskLimitOf(latest !== undefined && keepsCopy(latest) ? latest : assignment, disk);
        });
      }
      const isExpected = assignment?.role === "receiver" && assignment.migration?.fromNodeId === fromNodeId;
      if (channel !== COPY_CHANNEL && isExpected && machine !== undefined)
        return machine.migration.openArrival(channel);
      throw new BlixardError("VM_NOT_ON_NODE", `node ${identity.nodeId} does not expect VM ${vmId} from ${fromNodeId}`);
    },
    listSnapshots: async (vmId) => requireVm(vmId).readSnapshots(),
    async changeSnapshots(vmId, change) {
      const { assignment, readSnapshots, copies } = requireVm(vmId);
      if (assignment === undefined || assignment.role === "copy" || assignment.role === "former") throw notHere(vmId);
      try {
        return await changeVmSnapshots(environment, copies, assignment, change);
      } finally {
        await succeeds(readSnapshots());
      }
    },
    async saveGuest(vmId, signal) {
      const { hasSentTelemetry } = requireMachine(vmId).guest;
      const { copies, guestSignals } = requireVm(vmId);
      const reason = "a template was made from the VM";
      const save = () =>
        guestSignals.whileHalted(reason, telemetry.tracing.active(), () =>
          environment.innerVms.without(requireMachine(vmId), signal, () => runtime.save(vmId, signal)),
        );
      return Object.assign(await copies.without(reason, save), { hasSentTelemetry });
    },
  };
}

function cannotAnswer(vmName: string, state: VmState, hint: string): BlixardError {
  return new BlixardError("VM_STATE_CONFLICT", `VM ${vmName} is ${state}, so no guest can answer`, { hint });
}
