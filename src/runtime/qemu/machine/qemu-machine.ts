/**
 * Presents one QEMU process as a `Machine`. It uses QEMU's monitor and the guest's agent through the guardian. Only the
 * guardian's report means that the guest has ended.
 *
 *   monitor, agent, probes, guardian ──► input ──stepMachine──► state + effects ──performEffect──► more inputs …
 *
 * `machine-state.ts` decides; it is pure, and contains the state diagram. `machine-effects.ts` acts.
 */
import type { Duplex } from "node:stream";
import type { GuardianClient } from "#guardian/guardian-client.ts";
import type { ExitReason, GuestExit, GuestReport } from "#guardian/protocol.ts";
import { BlixardError } from "#base/errors.ts";
import { type GuestFreeze, isFrozen } from "#model/cluster/guest-lease.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import { readUptimeSeconds } from "#process/identity.ts";
import { vmChannelFaults } from "#gen/telemetry/metrics.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { createMachineEvents } from "../../machine-events.ts";
import type { Machine } from "../../runtime.ts";
import { createMachineBackups, type MachineBackups } from "../backup/machine-backups.ts";
import type { ChannelFault } from "../channel/agent-port.ts";
import { type CopySender, createCopySender } from "#disks/protocol/copy-sender.ts";
import { createBlockJobs } from "#disks/qemu/block-jobs.ts";
import { createRelayProcess } from "#disks/qemu/relay-link.ts";
import { createSenderFiles } from "#disks/qemu/sender-files.ts";
import { hasRoom } from "#disks/qemu/vm-disks.ts";
import { AgentLink } from "../guest/agent-link.ts";
import { createGuestPause, type HaltedWork } from "../guest/guest-pause.ts";
import { bestReadiness } from "../guest/guest-readiness.ts";
import type { RenewingGuest } from "../guest/renewal-queue.ts";
import { createHypervisorLink } from "../monitor/hypervisor-link.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import type { ConnectedGuest } from "../monitor/stay-connected.ts";
import { nodeOfDisk } from "../plan/disk-arguments.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import { AGENT_CHANNEL } from "../plan/qemu-plan.ts";
import { createConnectionTransfer } from "../transfer/connection-transfer.ts";
import { createGuestMigration } from "../transfer/guest-migration.ts";
import { planVmExit } from "./exit-cause.ts";
import {
  adoptMachine,
  askToPowerOff,
  assembleMachine,
  beginMachine,
  findOpenChannels,
  type MachineParts,
  performEffect,
  type QemuMachineOptions,
  setLink,
} from "./machine-effects.ts";
import { createMachineEnd } from "./machine-end.ts";
import { applyLimits } from "./machine-limits.ts";
import { createMachineSnapshots, type MachineSnapshots } from "#disks/qemu/machine-snapshots.ts";
import { bootMsOf, type MachineInput, type MachineState, newMachineState, stepMachine } from "./machine-state.ts";
import { readHindrance, readMachineUsage, readThrottledSeconds } from "./machine-usage.ts";
import { findBootAtExit } from "./program-exit.ts";
import { openConsole } from "./vm-console.ts";
import { createMachineVolumes, type MachineVolumes } from "#disks/qemu/machine-volumes.ts";
import { deletePreviousRoots } from "#disks/qemu/root-disk.ts";
import { hasDiskFault } from "#disks/qemu/disk-fault.ts";
import { query } from "../monitor/qmp-query.ts";
import { createQemuPrograms } from "./qemu-programs.ts";

export interface QemuMachine extends Machine, ConnectedGuest, RenewingGuest {
  readonly note: InstanceNote;
  /** Resolves when the guardian has reported the exit. */
  readonly ended: Promise<VmExit>;
  /** Opens the channels, also after a lost connection. @throws BlixardError if QEMU does not answer */
  connect(client: GuardianClient): Promise<void>;
  /** Sets the kernel command line and lets QEMU create the machine. Idempotent. */
  assemble(): Promise<void>;
  /**
   * Runs `work` while the guest is halted and its programs are frozen, so that copies can renew their identity before
   * any program runs. @throws BlixardError VM_STATE_CONFLICT, GUEST_CHANNEL_UNAVAILABLE
   */
  whileFrozen(work: HaltedWork): Promise<void>;
  /**
   * Halts the guest, and saves it with `work`. It stays halted, unless this fails. @throws BlixardError VM_STATE_CONFLICT
   */
  halt(work: HaltedWork): Promise<void>;
  readonly snapshots: MachineSnapshots;
  readonly diskCopy: CopySender;
  readonly backups: MachineBackups;
  readonly volumes: MachineVolumes;
  /** Sends a command to the monitor. */
  readonly execute: Execute;
  /** Aborted when the guest has ended, or when the daemon stops. */
  readonly lifetime: AbortSignal;
  /** Duration of its boot, or of its template's. */
  readonly bootMs: number;
  /** Continues to observe a guest that an earlier daemon started. */
  adopt(): Promise<void>;
  /** Reports something that does not work, although the guest runs. */
  warn(message: string): void;
  /** The guardian reported that the guest is frozen or has thawed. */
  followFreeze(freeze: GuestFreeze | undefined): void;
  /** The guardian reported the exit. */
  end(exit: GuestExit): void;
  /** Resolves after the exit. */
  kill(reason: ExitReason): Promise<VmExit>;
  /** The daemon stops: sends no more events. The guest keeps running. */
  letGo(): void;
}

export function createQemuMachine(launched: QemuMachineOptions): QemuMachine {
  const volumes = createMachineVolumes(launched.note, (...command) => execute(...command), launched.clock);
  const options = { ...launched, note: volumes.note };
  const { report, note, directory, clock, client } = options;
  const { vmId, instanceId, startTimeMs } = report;
  let state = newMachineState(note, startTimeMs);
  const beforeRunning = (): Promise<void> => options.beforeRunning().then(() => diskCopy.beforeRunning());
  const parts = createParts({ ...options, beforeRunning }, () => state, dispatch);
  const { link, pause, agent, end } = parts;
  const { execute } = link;
  const lifetime = parts.lifetime.signal;
  const { snapshots, backups, migration, diskCopy } = createTransfers(parts);

  /** The only function that changes the state. */
  function dispatch(input: MachineInput): void {
    const next = stepMachine(state, input, clock.now());
    state = next.state;
    for (const effect of next.effects) performEffect(parts, effect);
  }

  function withQuietPort(work: HaltedWork): HaltedWork {
    return (halted) => agent.hold().then(() => work(halted));
  }

  return {
    vmId,
    instanceId,
    startTimeMs,
    uptimeMs: () => ageSecondsOf(report) * 1000,
    note,
    pid: report.identity?.pid,
    publishedPorts: note.publishedPorts,
    hardware: note.machine.saved,
    mustReport: note.mustReport,
    hasHealthCheck: note.machine.plan.hasHealthCheck,
    get readinessSoFar() {
      return bestReadiness(state.signs);
    },
    get bootMs() {
      return bootMsOf(state);
    },
    events: parts.events.events,
    ended: end.exit,
    lifetime,

    async connect(guardian) {
      if (isFrozen(state.freeze)) throw new BlixardError("HYPERVISOR_UNRESPONSIVE", "the guest is frozen");
      const wasConnected = await link.connect(guardian);
      if (wasConnected) await findOpenChannels(parts);
    },
    disconnect: link.disconnect,
    get disconnected() {
      return link.disconnected;
    },
    assemble: () => assembleMachine(parts),
    begin: () => beginMachine(parts),
    renewed: agent.renewed,
    adopt: () => adoptMachine(parts, volumes),
    async whileFrozen(work) {
      if (state.ready === undefined || pause.isHalted || state.phase === "ended") {
        throw new BlixardError("VM_STATE_CONFLICT", "only a guest that is ready and runs can be saved", {
          hint: "Wait until the VM is running, then try again.",
        });
      }
      await pause.whileFrozen(agent, withQuietPort(work));
    },
    halt: (work) =>
      pause.halt(async (halted) => {
        await diskCopy.withoutLog(() => withQuietPort(work)(halted));
        // After a fault of a disk, a write may have failed halfway.
        if (!hasDiskFault(await query(execute, "query-block"))) diskCopy.onAtRest();
      }),
    execute,
    warn: (message) => parts.events.push({ kind: "warned", message, timeMs: clock.now() }),
    end(exit) {
      // A guest that is halted may have a write that has failed halfway.
      if (exit.code === 0 && exit.reason === "" && !pause.isHalted) diskCopy.onAtRest();
      const boot = findBootAtExit(exit.channelTails["agent"] ?? "", ageSecondsOf(report));
      dispatch({ kind: "exited", exit: planVmExit(exit, note), boot });
    },
    letGo: () => dispatch({ kind: "let_go" }),
    get freeze() {
      return state.freeze;
    },
    followFreeze: (freeze) => dispatch({ kind: "freeze", freeze }),
    setLease: async (lease) => (await client()).setLease(instanceId, lease),
    thaw: async (askedUptimeMs) => (await client()).thaw(instanceId, askedUptimeMs),

    volumes,
    snapshots,
    backups,
    migration,
    diskCopy,
    guest: agent,
    programs: note.takesPlans === true ? createQemuPrograms(parts, volumes) : undefined,
    connectNetwork: note.holdsNetwork === true ? () => setLink(parts, true) : undefined,
    pause: pause.pause,
    resume: pause.resume,
    shutdown: end.shutdown,
    kill: end.kill,
    deletePreviousRoots: () => deletePreviousRoots(directory),
    setLimits: async (limits) => applyLimits({ instanceId, note, execute, guardian: await client() }, limits),
    async usage() {
      const pid = state.phase === "ended" ? undefined : report.identity?.pid;
      return readMachineUsage({ vmId, pid, note, execute });
    },
    async hindrance() {
      if (pause.isHalted || isFrozen(state.freeze)) return "halted";
      return snapshots.isFreezing() ? "frozen" : readHindrance(report.identity?.pid);
    },
    throttledSeconds: () => readThrottledSeconds(report.identity?.pid),
    ssh: (signal) => agent.ssh(signal),
    async console(signal) {
      const addsReturns = note.machine.plan.devices.outputPort === true;
      return openConsole({ client: await client(), vmId, instanceId, logDir: directory.root, addsReturns, signal });
    },
  };
}

/** Creates the parts that copy the guest's disks or memory. They must give way to each other. */
function createTransfers(parts: MachineParts): Pick<QemuMachine, "snapshots" | "backups" | "migration" | "diskCopy"> {
  const { vmId, note, directory, host, pause, agent } = parts;
  const shared = {
    ...parts,
    execute: parts.link.execute,
    lifetime: parts.lifetime.signal,
    place: { directory: directory.guest, user: host.confinement.userOf(vmId) },
    files: { vmId, directory, host },
    disks: () => disksOf(note),
    whileHalted: pause.whileHalted,
  };
  const network = note.isInPrivateNetwork ? parts.privateNetworks : undefined;
  const snapshots = createMachineSnapshots(parts);
  const backups = createMachineBackups({ ...shared, whileFrozen: snapshots.whileFrozen, thaw: snapshots.thaw });
  const migration = createGuestMigration({
    ...shared,
    connections: network && createConnectionTransfer({ ...parts, network }),
    privateNetworks: parts.privateNetworks,
    holdPort: agent.hold,
    readiness: readinessOf(parts.state),
    begin: () => beginMachine(parts),
  });
  const diskCopy = createCopySender({
    ...shared,
    ports: {
      jobs: createBlockJobs({ ...shared, redirect: (node, top) => backups.redirect(node, top) }),
      relay: createRelayProcess(shared.files, parts.report.identity, parts.clock, async () =>
        (await parts.client()).openRenewals(parts.instanceId),
      ),
      files: createSenderFiles(directory),
    },
    isFrozen: () => isFrozen(parts.state().freeze),
    exclusively: (work) => backups.without("a change of the copy", work),
    report: (event) => parts.events.push(event),
  });
  return {
    snapshots,
    backups,
    diskCopy,
    migration: {
      ...migration,
      get state() {
        return migration.state;
      },
      async send(connect, signal) {
        const haltTimeMs = await backups.without("a move", () =>
          diskCopy.withoutLog(() => migration.send(connect, signal)),
        );
        // The store may not have heard yet that the copy has failed.
        if (migration.hasDisks()) await diskCopy.requireComplete();
        return haltTimeMs;
      },
    },
  };
}

/** The parts read the state, and report to `dispatch`. */
function createParts(
  options: QemuMachineOptions,
  state: () => MachineState,
  dispatch: MachineParts["dispatch"],
): MachineParts {
  const { report, note, directory, client, clock } = options;
  const { vmId, instanceId } = report;
  const { logger, tasks } = options.telemetry;
  const attributes = { "blixard.vm.id": vmId, "blixard.vm.instance_id": instanceId };
  const warn = (message: string, error: unknown): void => logger.warn(message, attributes, error);
  const hasEnded = (): boolean => state().phase === "ended";
  const events = createMachineEvents();
  const lifetime = new AbortController();
  const shared = { ...options, vmId, instanceId, tasks, warn };
  const link = createHypervisorLink({
    ...shared,
    onEvent({ name, data }) {
      if (name === "BLOCK_IO_ERROR" && data["action"] !== "stop") {
        const reason = typeof data["reason"] === "string" ? data["reason"].slice(0, 200) : "unknown error";
        const cause = new BlixardError("HYPERVISOR_FAILED", reason);
        logger.error("a disk read failed, and the guest got an I/O error", attributes, cause);
      }
      if (name === "VSERPORT_CHANGE" && data["open"] === true) dispatch({ kind: "channel_opened", label: data["id"] });
      if (name === "VSERPORT_CHANGE" && data["open"] === false && data["id"] === AGENT_CHANNEL) {
        agent.restart("the guest's agent has ended");
      }
      if (name === "RESUME") agent.release();
      pause.onEvent({ name, data });
    },
    onAgentChannel: (stream) => agent.connect(stream),
  });
  const pause = createGuestPause({
    ...shared,
    execute: link.execute,
    get disks() {
      return note.disks;
    },
    hasRoom: async () => hasRoom(directory.root),
    hasEnded,
    report(event) {
      events.push(event);
      if (event.kind === "resumed") dispatch({ kind: "resumed" });
    },
    onRunning: () => dispatch({ kind: "continued" }),
    onBroken: () => dispatch({ kind: "failed", reason: "cannot_continue" }),
  });
  const agent = new AgentLink({
    ...shared,
    ageSeconds: () => ageSecondsOf(report),
    readiness: readinessOf(state),
    beginTimeMs: () => state().beginTimeMs,
    isHalted: () => pause.isHalted || isFrozen(state().freeze) || hasEnded(),
    onReport: (boot) => dispatch({ kind: "agent_reported", boot }),
    onSsh: () => dispatch({ kind: "sign", source: "ssh" }),
    onSecrets: (areAccepted) =>
      dispatch(areAccepted ? { kind: "got_secrets" } : { kind: "failed", reason: "secrets_refused" }),
    onFault: createFaultCounter(options.telemetry, attributes),
    onCheckFailure: (message) => events.push({ kind: "check_failed", message, timeMs: clock.now() }),
    onWarning: (message) => events.push({ kind: "warned", message, timeMs: clock.now() }),
    onNotice: (notice) => events.push({ kind: "noticed", ...notice, timeMs: clock.now() }),
    onRenewalFailed(cause) {
      logger.error("a guest could not get an identity of its own, and is stopped", attributes, cause);
      dispatch({ kind: "failed", reason: "start_failed" });
    },
  });
  const end = createMachineEnd({ ...shared, askToPowerOff: (timeoutMs) => askToPowerOff(parts, timeoutMs) });
  const openChannel = async (name: string): Promise<Duplex> => (await client()).openChannel(instanceId, name);
  const parts: MachineParts = { ...shared, link, pause, agent, end, events, lifetime, openChannel, state, dispatch };
  return parts;
}

/** A guest may repeat its fault without end, so only the first of each kind is logged. */
function createFaultCounter({ metrics, logger }: Telemetry, vm: { readonly "blixard.vm.id": string }) {
  const logged = new Set<ChannelFault>();
  return (fault: ChannelFault): void => {
    const kind = { "blixard.vm.channel.fault": fault };
    metrics.bind(vmChannelFaults, kind).add(1);
    if (!logged.has(fault)) logger.warn("a guest's agent misbehaves", { ...vm, ...kind });
    logged.add(fault);
  };
}

function disksOf({ disks, machine, basePath = "" }: InstanceNote) {
  return disks.map((name) => {
    const base = machine.plan.disks.find((disk) => disk.name === name)?.base;
    return { name, node: nodeOfDisk(name), base: base && { ...base, path: basePath } };
  });
}

function readinessOf(state: () => MachineState) {
  return {
    get isReady() {
      return state().ready !== undefined;
    },
    get bootMs() {
      return bootMsOf(state());
    },
  };
}

function ageSecondsOf({ startUptimeSeconds }: GuestReport): number {
  return readUptimeSeconds() - startUptimeSeconds;
}
