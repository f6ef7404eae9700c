/**
 * One QEMU process as a `Machine`. It uses QEMU's monitor and the guest's agent through the guardian, detects when the
 * guest is ready, and stops it gracefully. Only the guardian's report means that the guest has ended.
 *
 *   connect ─► assemble ─► (begin: the processors run) ─► booting ─► ready ─► … ─► ended
 */
import type { Duplex } from "node:stream";
import type { GuardianClient } from "#guardian/guardian-client.ts";
import type { ExitReason, GuestExit, GuestReport } from "#guardian/protocol.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import type { VmExit } from "#model/vm/vm.ts";
import { readUptimeSeconds } from "#process/identity.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { createMachineEvents } from "../../machine-events.ts";
import type { Machine } from "../../runtime.ts";
import { createAgentLink } from "../guest/agent-link.ts";
import { planVmExit } from "./exit-cause.ts";
import { createDiskMirror } from "../transfer/mirror-disks.ts";
import { createGuestPause, hasRoom, type HaltedWork } from "../guest/guest-pause.ts";
import { createGuestMigration } from "../transfer/guest-migration.ts";
import type { GuestPlace } from "../monitor/qemu-socket.ts";
import { createGuestSsh } from "../guest/guest-ssh.ts";
import { settleRunState, loadState } from "../monitor/state-stream.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import { createMachineEnd } from "./machine-end.ts";
import { createMachineSnapshots, type MachineSnapshots } from "./machine-snapshots.ts";
import { readMachineUsage } from "./machine-usage.ts";
import { diskNode, stateAddress } from "../plan/qemu-arguments.ts";
import { createHypervisorLink } from "../monitor/hypervisor-link.ts";
import type { Execute, QmpEvent } from "../monitor/qmp-client.ts";
import { awaitGuest } from "../transfer/receive-guest.ts";
import type { Readiness } from "../guest/readiness-file.ts";
import { createReadinessWatch } from "../guest/readiness-watch.ts";
import type { RenewingGuest } from "../guest/renewal-queue.ts";
import type { ConnectedGuest } from "../monitor/stay-connected.ts";
import { openConsole } from "./vm-console.ts";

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
   * Halts the guest and does `work`. The guest stays halted, unless this fails. @throws BlixardError VM_STATE_CONFLICT
   */
  halt(work: HaltedWork): Promise<void>;
  readonly snapshots: MachineSnapshots;
  /** Sends a command to the monitor. @throws BlixardError HYPERVISOR_UNRESPONSIVE, HYPERVISOR_FAILED */
  readonly execute: Execute;
  /** Aborted when the guest has ended, or when the daemon stops. */
  readonly lifetime: AbortSignal;
  /** Duration of its boot, or of its template's. */
  readonly bootMs: number;
  /** Continues to observe a guest that an earlier daemon started. */
  resumeWatch(readiness: Readiness | undefined): Promise<void>;
  /** The guardian reported the exit. */
  end(exit: GuestExit): void;
  /** Resolves after the exit. */
  kill(reason: ExitReason): Promise<VmExit>;
  /** The daemon stops: sends no more events. The guest keeps running. */
  letGo(): void;
}

export interface QemuMachineOptions {
  readonly report: GuestReport;
  readonly note: InstanceNote;
  readonly logDir: string;
  readonly readinessPath: string;
  /** QEMU's working directory, and its user. */
  readonly place: GuestPlace;
  /** Called each time before the virtual CPUs run. */
  readonly beforeRunning: () => Promise<void>;
  /** Resolves when there is a guardian. */
  readonly client: () => Promise<GuardianClient>;
  /** Identifies requests of this daemon. */
  readonly session: string;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
}

export function createQemuMachine(options: QemuMachineOptions): QemuMachine {
  const { report, note, clock, telemetry, session, client } = options;
  const { vmId, instanceId, startTimeMs } = report;
  const saved = note.machine?.plan.memory?.kind;
  const attributes = { "blixard.vm.id": vmId, "blixard.vm.instance_id": instanceId };
  const states = createMachineEvents();
  const lifetime = new AbortController();
  let beginTimeMs = startTimeMs;

  const warn = (message: string, error: unknown): void => telemetry.logger.warn(message, attributes, error);
  const ageSeconds = (): number => readUptimeSeconds() - report.startUptimeSeconds;
  const openChannel = async (name: string): Promise<Duplex> => (await client()).openChannel(instanceId, name);

  const link = createHypervisorLink({
    instanceId,
    session,
    onEvent: onQmpEvent,
    onAgentChannel: (stream) => agent.connect(stream),
  });
  const { execute } = link;
  const ssh = createGuestSsh({ isSupported: note.hasSsh, openChannel, clock });
  const end = createMachineEnd({ instanceId, client, clock, askToPowerOff, warn });
  const pause = createGuestPause({
    clock,
    execute,
    disks: note.disks,
    hasRoom: async () => hasRoom(options.logDir),
    beforeRunning: options.beforeRunning,
    hasEnded: () => end.hasEnded,
    report: states.push,
    onRunning: () => agent.correctClock(),
  });
  const readiness = createReadinessWatch(
    {
      ...options,
      instanceId,
      startTimeMs,
      execute,
      openChannel,
      endUnbootable: async () => end.kill("not_bootable"),
      report(event) {
        states.push(event);
        if (saved === "state" || saved === "arriving") agent.correctClock();
      },
      warn,
    },
    lifetime.signal,
  );
  const agent = createAgentLink({
    vmId,
    note,
    session,
    limits: { memoryBytes: note.memoryBytes, ageSeconds },
    clock,
    readiness,
    beginTimeMs: () => beginTimeMs,
    isHalted: () => pause.isHalted || end.hasEnded,
    onRenewalFailed,
    warn,
  });

  const parts = { execute, pause, readiness, begin, warn, lifetime: lifetime.signal };
  const migration = createGuestMigration({ ...options, ...parts });

  function onQmpEvent(event: QmpEvent): void {
    const { name, data } = event;
    if (name === "BLOCK_IO_ERROR" && data["action"] !== "stop") {
      const cause = new BlixardError("HYPERVISOR_FAILED", String(data["reason"]).slice(0, 200));
      telemetry.logger.error("a disk read failed, and the guest got an I/O error", attributes, cause);
    }
    if (name === "VSERPORT_CHANGE" && data["open"] === true) readiness.onChannelOpened(data["id"]);
    pause.onEvent(event);
  }

  const assemble = async (): Promise<void> => assembleMachine(note, { execute, clock, signal: lifetime.signal });

  async function begin(): Promise<void> {
    beginTimeMs = clock.now();
    await pause.run();
    if (saved !== undefined) agent.greet();
    await watchReadiness();
  }

  /** A guest from a template is only watched when it has its own identity. */
  async function watchReadiness(known?: Readiness): Promise<void> {
    if (saved !== "private" || known !== undefined) await readiness.begin(known);
  }

  async function askToPowerOff(timeoutMs: number): Promise<boolean> {
    await pause.resumeAnyway(timeoutMs);
    if (await agent.powerOff(timeoutMs)) return true;
    if (!end.hasEnded) await execute("system_powerdown");
    return false;
  }

  async function onRenewalFailed(cause: unknown): Promise<void> {
    telemetry.logger.error("a guest could not get an identity of its own, and is stopped", attributes, cause);
    await end.kill("start_failed").catch((failure: unknown) => warn("could not stop the guest", failure));
  }

  function stopWatching(): void {
    lifetime.abort();
    pause.close();
    link.disconnect();
  }

  return {
    vmId,
    instanceId,
    startTimeMs,
    note,
    pid: report.identity?.pid,
    publishedPorts: note.publishedPorts,
    mustReport: note.mustReport,
    get readinessSoFar() {
      return readiness.soFar;
    },
    get bootMs() {
      return readiness.bootMs;
    },
    events: states.events,
    ended: end.exit,
    lifetime: lifetime.signal,

    async connect(guardian) {
      const wasConnected = await link.connect(guardian);
      if (wasConnected) await readiness.findOpenChannels();
    },
    disconnect: link.disconnect,
    get disconnected() {
      return link.disconnected;
    },
    assemble,
    begin,
    renewed: agent.renewed,
    async resumeWatch(known) {
      const status = await settleRunState({ execute, clock, signal: lifetime.signal });
      const isRestored = saved === undefined || known !== undefined || status === "running";
      // Its guest belongs to another host. Or it has just arrived, and now boots from its disks.
      if (saved === "arriving" && !isRestored) return void (await end.kill("start_failed"));
      if (status === "prelaunch" || !isRestored) {
        // The earlier daemon crashed before it started the virtual CPUs.
        await assemble();
        await begin();
        return;
      }
      await watchReadiness(known);
      await pause.restore(status);
      agent.greet();
      // The earlier daemon may have crashed before it corrected the clock.
      if (status === "running") agent.correctClock();
    },
    async whileFrozen(work) {
      if (agent.current === undefined || !readiness.isReady || pause.isHalted || end.hasEnded) {
        throw new BlixardError("VM_STATE_CONFLICT", "only a guest that is ready and runs can be saved", {
          hint: "Wait until the VM is running, then try again.",
        });
      }
      await pause.whileFrozen(agent.current, work);
    },
    halt: pause.halt,
    execute,
    end(guestExit) {
      if (end.hasEnded) return;
      const exit = planVmExit(guestExit, note.readyPort);
      end.onExit(exit);
      stopWatching();
      states.push({ kind: "exited", exit });
    },
    letGo() {
      stopWatching();
      states.close();
    },

    snapshots: createMachineSnapshots({ execute, openChannel, note, clock, lifetime: lifetime.signal }),
    migration,
    diskCopy: createDiskMirror({ ...options, execute, diskCount: note.disks.length, lifetime: lifetime.signal }),
    pause: pause.pause,
    resume: pause.resume,
    shutdown: end.shutdown,
    kill: end.kill,
    async usage() {
      const [memory, usage] = await Promise.all([
        agent.memory(),
        readMachineUsage(end.hasEnded ? undefined : report.identity?.pid, note.disks, execute),
      ]);
      return { ...usage, uptimeSeconds: ageSeconds(), guestMemory: memory };
    },
    ssh: ssh.connect,
    async console(signal) {
      return openConsole({ client: await client(), vmId, instanceId, logDir: options.logDir, signal });
    },
  };
}

/** An earlier daemon may have done this, completely or in part. */
async function assembleMachine(
  { kernelCommandLine: value, machine }: InstanceNote,
  { execute, clock, signal }: { readonly execute: Execute; readonly clock: Clock; readonly signal: AbortSignal },
): Promise<void> {
  const saved = machine?.plan.memory?.kind;
  if (value !== undefined && saved === undefined) {
    await execute("qom-set", { path: "/machine", property: "append", value });
  }
  await execute("x-exit-preconfig").catch((error: unknown) => {
    if (!/only before machine initialization/.test(toBlixardError(error).message)) throw error;
  });
  if (machine === undefined) return;
  for (const [index, { growToBytes: size }] of machine.plan.disks.entries()) {
    if (size !== undefined) await execute("block_resize", { "node-name": diskNode(index), size });
  }
  if (saved === undefined) return;
  if (saved === "arriving") return awaitGuest(execute, machine.plan.disks.length);
  await loadState({ execute, clock, signal, uri: stateAddress(machine.plan), hasMemoryFile: saved === "private" });
}
