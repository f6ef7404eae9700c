/**
 * Connects the guest of one VM to telemetry: what its programs send, its figures and its journal. It also records what
 * the host does to the guest, so that the application's traces can show it. It decides nothing about the VM.
 */
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { pause } from "#base/waiting.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import { isSender } from "#model/vm/vm-migration.ts";
import type { GuestFigures } from "#runtime/guest-channel.ts";
import type { Machine, MachineEvent } from "#runtime/runtime.ts";
import type { GuestInlet, GuestSource } from "#telemetry/guest-port.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { probeIntervalOf } from "#model/liveness/liveness.ts";
import type { KeepRecords } from "../log/keep-records.ts";
import { followJournal } from "./follow-journal.ts";
import { createGuestHistory, type GuestHistory, reasonOfFault } from "./guest-history.ts";

/** The node's end of a guest's OTLP ports. */
export interface GuestEndpoint extends Disposable {
  readonly inlet: GuestInlet;
  accept(connection: Duplex): void;
}

export interface GuestSignalsEnvironment {
  readonly identity: { readonly nodeId: string };
  /** Absent: the telemetry of guests is not received. */
  readonly openGuestEndpoint?: ((source: GuestSource) => GuestEndpoint) | undefined;
  readonly keepRecords: KeepRecords;
  readonly clock: Clock;
}

export interface GuestSignals extends Pick<GuestHistory, "begin" | "halted" | "continued"> {
  attach(machine: Machine): void;
  /** The guest goes on, as when the daemon stops. */
  detach(): void;
  exited(): void;
  /** @param faultTrace the span about the fault of a disk, if the event has one */
  follow(event: MachineEvent, faultTrace: TraceContext | undefined): void;
  /** Call it for each new assignment. */
  assigned(before: VmAssignment | undefined, after: VmAssignment): void;
  /** Records that the guest is halted while `work` is done. */
  whileHalted<T>(reason: string, cause: TraceContext | undefined, work: () => Promise<T>): Promise<T>;
  /** Returns what to call when the command has ended. */
  readonly beginCommand: (context: TraceContext) => () => void;
  reportSystem(figures: GuestFigures): void;
}

interface Attached {
  readonly machine: Machine;
  readonly endpoint: GuestEndpoint;
  readonly ended: AbortController;
  /** The VM's telemetry is off. The endpoint still reports its halts, so that they do not count against a release. */
  readonly isOff: boolean;
  wantsJournal: boolean;
  reportedAtMs: number;
}

/** The interval is a little less than three readings of the node. */
const SYSTEM_INTERVAL_MS = 25_000;
const THROTTLING_INTERVAL_MS = 1_000;
/** Waits for a disk copy are collected more often than throttling. */
const MEASURING_LAG_MS = THROTTLING_INTERVAL_MS + 250;
const LEAST_THROTTLED_SHARE = 0.02;
const JOURNAL_RETRY = { initialMs: 1_000, maximumMs: 60_000 };

/** @param assignment the current one; undefined for an orphan, of which the node cannot say whose it is */
export function createGuestSignals(
  environment: GuestSignalsEnvironment,
  assignment: () => VmAssignment | undefined,
  telemetry: Pick<Telemetry, "logger" | "tasks">,
): GuestSignals {
  const { clock } = environment;
  let attached: Attached | undefined;
  /** The request that has changed the CPU limit, as far as this daemon has seen. */
  let limitTrace: TraceContext | undefined;
  const history = createGuestHistory(() => attached?.machine.guest.clockOffsetMs ?? 0);

  function attach(machine: Machine): void {
    if (attached?.machine === machine) return;
    detach();
    const current = assignment();
    const { openGuestEndpoint } = environment;
    if (current === undefined || openGuestEndpoint === undefined) return;
    const { vmId, vmName, project, spec } = current;
    const isOff = spec.guestTelemetry === "off";
    const endpoint = openGuestEndpoint({
      vmId,
      vmName,
      project,
      owner: current.owner,
      isOff,
      bootId: () => (machine.guest.bootId ?? machine.instanceId).replaceAll(/\W/g, "").slice(0, 8),
      secretMask: machine.guest.secretMask,
      checks: () => (spec.livePath === "" ? [] : [{ path: spec.livePath, intervalMs: probeIntervalOf(spec) }]),
      causes: () => history.causes(clock.now()),
      interruptions: () => history.interruptions(clock.now()),
      clockOffsetMs: () => machine.guest.clockOffsetMs ?? 0,
      keepRecords: (records) => environment.keepRecords(vmId, records, machine.guest.clockOffsetMs ?? 0),
      interruptionLagMs() {
        const { cpuLimit, diskCopies } = (assignment() ?? current).spec;
        return cpuLimit === undefined && diskCopies === 1 ? 0 : MEASURING_LAG_MS;
      },
    });
    const wantsJournal = spec.guestTelemetry === "journal";
    attached = { machine, endpoint, ended: new AbortController(), isOff, wantsJournal, reportedAtMs: -Infinity };
    if (isOff) return;
    machine.guest.acceptTelemetry((connection) => endpoint.accept(connection));
    const { ended } = attached;
    const watch = { clock, history, assignment, limitTrace: () => limitTrace };
    telemetry.tasks.run({ name: "guest_throttling", vmId }, () => watchThrottling(watch, machine, ended.signal));
  }

  function detach(): void {
    attached?.ended.abort();
    attached?.endpoint[Symbol.dispose]();
    attached = undefined;
  }

  function halted(
    { fault, timeMs }: Extract<MachineEvent, { kind: "paused" }>,
    current: VmAssignment,
    faultTrace: TraceContext | undefined,
  ): void {
    const { migration, cause } = current;
    if (fault !== undefined) history.halted(reasonOfFault(fault, environment.identity.nodeId), faultTrace, timeMs);
    else if (!isSender(current)) history.halted("the VM was paused", cause, timeMs);
    // If the move succeeds, the other node gets the spans.
    else history.halted(`a move to ${migration?.toNodeId} was called off`, migration?.trace, timeMs);
  }

  function follow(event: MachineEvent, faultTrace: TraceContext | undefined): void {
    const current = assignment();
    if (event.kind === "paused" && current !== undefined && current.role !== "receiver")
      halted(event, current, faultTrace);
    // A suspended guest continues in a new machine.
    if (event.kind === "resumed" || event.kind === "ready") history.continued(event.timeMs);
    if (event.kind === "ready" && attached?.wantsJournal === true) startJournal(attached, clock, telemetry);
    // The status has only the first few warnings, so the log gets each notice.
    if (event.kind === "noticed" && current !== undefined) {
      const record = {
        timeMs: event.timeMs,
        severity: "warn",
        text: event.message,
        traceId: "",
        spanId: "",
        attributes: {},
      };
      telemetry.tasks.run({ name: "vm_log", vmId: current.vmId }, () =>
        environment.keepRecords(current.vmId, [record], 0),
      );
    }
    if (event.kind !== "copy_waited") return;
    const { startTimeMs, timeMs: endTimeMs, copy } = event;
    const reason = `the copy of the disks on ${copy.nodeId} was slow`;
    history.add({ kind: "waited", startTimeMs, endTimeMs, reason, cause: copy.trace });
  }

  return {
    ...history,
    attach,
    detach,
    exited() {
      attached?.endpoint.inlet.endSystem();
      detach();
    },
    follow,
    assigned(before, after) {
      if (before !== undefined && before.spec.cpuLimit !== after.spec.cpuLimit) limitTrace = after.updateCause;
    },
    async whileHalted(reason, cause, work) {
      history.halted(reason, cause, clock.now());
      try {
        return await work();
      } finally {
        history.continued(clock.now());
      }
    },
    beginCommand(context) {
      const end = history.begin("command", context, clock.now());
      return () => end(clock.now());
    },
    reportSystem(figures) {
      if (attached === undefined || attached.isOff) return;
      if (clock.monotonicMs() - attached.reportedAtMs < SYSTEM_INTERVAL_MS) return;
      attached.reportedAtMs = clock.monotonicMs();
      attached.endpoint.inlet.reportSystem(figures);
    },
  };
}

interface ThrottlingWatch {
  readonly clock: Clock;
  readonly history: GuestHistory;
  readonly assignment: () => VmAssignment | undefined;
  readonly limitTrace: () => TraceContext | undefined;
}

/** Records the intervals in which the CPU limit has slowed the guest down. */
async function watchThrottling(
  { clock, history, assignment, limitTrace }: ThrottlingWatch,
  machine: Machine,
  signal: AbortSignal,
): Promise<void> {
  if (machine.throttledSeconds === undefined) return;
  let last: { readonly seconds: number; readonly timeMs: number } | undefined;
  do {
    const { spec, origin } = assignment() ?? {};
    const limit = spec?.cpuLimit;
    const seconds = limit === undefined ? undefined : await machine.throttledSeconds().catch(() => undefined);
    const before = last;
    const timeMs = clock.now();
    last = seconds === undefined ? undefined : { seconds, timeMs };
    if (before === undefined || seconds === undefined || timeMs <= before.timeMs) continue;
    // The kernel adds up the time of all CPUs.
    const share = Math.min(1, ((seconds - before.seconds) * 1000) / (timeMs - before.timeMs) / (spec?.vcpus ?? 1));
    if (share < LEAST_THROTTLED_SHARE) continue;
    const reason = `the VM reached its CPU limit of ${limit}`;
    const cause = limitTrace() ?? origin;
    history.add({ kind: "throttled", startTimeMs: before.timeMs, endTimeMs: timeMs, share, reason, cause });
  } while (await pause(clock, THROTTLING_INTERVAL_MS, signal));
}

function startJournal(guest: Attached, clock: Clock, { logger, tasks }: Pick<Telemetry, "logger" | "tasks">): void {
  guest.wantsJournal = false;
  const { machine, endpoint, ended } = guest;
  const { vmId } = machine;
  // No warning: the guest was saved or has ended, or its agent does not answer yet.
  const task = { name: "guest_journal", vmId, clock, backoff: JOURNAL_RETRY, signal: ended.signal } as const;
  const following = tasks.repeat(task, async (signal, onProgress) => {
    if (await followJournal(machine.guest, endpoint.inlet, signal, onProgress))
      throw new BlixardError("GUEST_STREAM_INTERRUPTED", "journalctl has ended");
    logger.warn("the guest has no journalctl, so its journal is not forwarded", { "blixard.vm.id": vmId });
    return "done";
  });
  following.start();
}
