/**
 * Describes what the daemon knows about one machine, as a value, and what it does about each event. Pure.
 * `machine-effects.ts` has the effects, and `qemu-machine.ts` holds the state.
 *
 *   created ──begun, or adopted──► booting ──the expected sign──► ready
 *      └──────────────────────────────┴────────────────────────────┴──exited, or let go──► no more effects
 */
import type { ExitReason } from "#guardian/protocol.ts";
import type { GuestFreeze } from "#model/cluster/guest-lease.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import type { ReadinessSource } from "#model/vm/vm.ts";
import { eventsOfFreeze } from "../../machine-events.ts";
import type { GuestBoot, MachineEvent } from "../../runtime.ts";
import type { GuestReady } from "../channel/guest-reports.ts";
import { decideReadiness, type Readiness } from "../guest/guest-readiness.ts";
import type { GuestActivity } from "../monitor/run-state.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import { QEMU_AGENT_CHANNEL } from "../plan/qemu-plan.ts";

export interface MachineState {
  readonly note: InstanceNote;
  readonly startTimeMs: number;
  /** `let_go`: the daemon stops, and the guest keeps running. */
  readonly phase: "watched" | "ended" | "let_go";
  /** Time at which the virtual CPUs started. Unix time in ms. */
  readonly beginTimeMs: number;
  /** Everything that indicates that the guest is ready, even if it is not sufficient. */
  readonly signs: ReadonlySet<ReadinessSource>;
  /** The boot as the guest's agent reported it. */
  readonly boot: GuestBoot | undefined;
  readonly ready: Readiness | undefined;
  readonly freeze?: GuestFreeze | undefined;
}

export type MachineInput =
  /** The virtual CPUs are about to start, or have started. */
  | { readonly kind: "beginning" | "begun" }
  /** An earlier daemon started them. `known`: it saw that the guest was ready. */
  | { readonly kind: "adopted"; readonly known: Readiness | undefined }
  | { readonly kind: "sign"; readonly source: ReadinessSource }
  | { readonly kind: "agent_reported"; readonly boot: GuestBoot | undefined }
  | { readonly kind: "got_secrets" }
  | { readonly kind: "channel_opened"; readonly label: unknown }
  /** The guest runs again. Its clock stopped while it was halted. */
  | { readonly kind: "continued" }
  /** It was paused for long enough that users saw it. */
  | { readonly kind: "resumed" }
  /** The guardian has frozen or thawed the guest. */
  | { readonly kind: "freeze"; readonly freeze: GuestFreeze | undefined }
  /** The guest must not go on: there is nothing to boot, it has the identity of its template, or it has crashed. */
  | { readonly kind: "failed"; readonly reason: ExitReason }
  /** `boot`: its last bytes have said this. */
  | { readonly kind: "exited"; readonly exit: VmExit; readonly boot?: GuestReady | undefined }
  | { readonly kind: "let_go" };

export type MachineEffect =
  | { readonly kind: "report"; readonly event: MachineEvent }
  /** Records the readiness for the next daemon. */
  | { readonly kind: "record"; readonly readiness: Readiness }
  | { readonly kind: "greet_agent" | "correct_clock" | "watch_firmware" | "watch_port" | "watch_qemu_agent" }
  | { readonly kind: "kill"; readonly reason: ExitReason }
  /** Stops watching the guest. `exit`: it has ended. `boot`: it has booted, but was never ready. */
  | { readonly kind: "close"; readonly exit?: VmExit; readonly boot?: GuestBoot | undefined };

export interface MachineStep {
  readonly state: MachineState;
  readonly effects: readonly MachineEffect[];
}

export function newMachineState(note: InstanceNote, startTimeMs: number): MachineState {
  const unready = { signs: new Set<ReadinessSource>(), boot: undefined, ready: undefined };
  return { note, startTimeMs, phase: "watched", beginTimeMs: startTimeMs, ...unready };
}

/** @param timeMs Unix time */
export function stepMachine(state: MachineState, input: MachineInput, timeMs: number): MachineStep {
  if (state.phase !== "watched") return stepTo(state);
  switch (input.kind) {
    case "beginning":
      return stepTo({ ...state, beginTimeMs: timeMs });
    case "begun":
      return followedBy(watch(state, undefined, timeMs), { kind: "greet_agent" });
    case "adopted":
      return followedBy(watch(state, input.known, timeMs), { kind: "greet_agent" });
    case "sign":
      return see(state, input.source, timeMs);
    case "agent_reported": {
      const next = see({ ...state, boot: input.boot }, "guest", timeMs);
      // A guest from a template has its own identity now.
      const awaitsPort = originOf(state) === "template" && next.state.ready === undefined;
      return followedBy(next, awaitsPort && { kind: "watch_port" });
    }
    case "got_secrets":
      return stepTo(state, originOf(state) === "boot" && { kind: "watch_port" });
    case "channel_opened":
      if (input.label !== QEMU_AGENT_CHANNEL || state.ready !== undefined) return stepTo(state);
      return stepTo(state, { kind: "watch_qemu_agent" });
    case "continued":
      return stepTo(state, { kind: "correct_clock" });
    case "resumed":
      return stepTo(state, warnOfClock(state, timeMs));
    case "freeze": {
      const events = eventsOfFreeze(state.freeze, input.freeze);
      const reports = events.map((event) => ({ kind: "report", event }) as const);
      const hasThawed = events.at(-1)?.kind === "thawed";
      return stepTo({ ...state, freeze: input.freeze }, ...reports, hasThawed && { kind: "correct_clock" });
    }
    case "failed":
      return stepTo(state, { kind: "kill", reason: input.reason });
    case "exited": {
      const { exit } = input;
      const times = { hypervisorStartTimeMs: state.beginTimeMs, receivedTimeMs: exit.timeMs };
      const isUnreported = state.ready === undefined && originOf(state) === "boot";
      const boot = isUnreported ? (state.boot ?? (input.boot && { ...input.boot, ...times })) : undefined;
      return stepTo({ ...state, phase: "ended" }, { kind: "close", exit, boot });
    }
    case "let_go":
      return stepTo({ ...state, phase: "let_go" }, { kind: "close" });
  }
}

/** Decides what to do with a guest that an earlier daemon started, which may have crashed at any moment. */
export function planAdoption(
  state: MachineState,
  activity: GuestActivity,
  known: Readiness | undefined,
): "watch" | "begin" | "kill" {
  const origin = originOf(state);
  const isRestored = origin === "boot" || known !== undefined || activity === "running";
  if (isRestored || activity === "broken") return activity === "not_begun" ? "begin" : "watch";
  // Its guest belongs to another host. Or it has just arrived, and now boots from its disks.
  return origin === "other_host" ? "kill" : "begin";
}

/** Returns whether a channel that the guest opened while no daemon listened could show that it is ready. */
export function awaitsChannel(state: MachineState): boolean {
  const { note, ready } = state;
  return ready === undefined && originOf(state) !== "template" && (note.mayReport || note.expectsSsh);
}

/** Duration of the guest's boot, or of its template's. 0 until it is ready. */
export function bootMsOf({ ready, startTimeMs }: MachineState): number {
  if (ready === undefined) return 0;
  return Math.round(ready.boot?.replacedBootMs ?? ready.timeMs - (ready.boot?.hypervisorStartTimeMs ?? startTimeMs));
}

const origins = {
  none: "boot",
  private: "template",
  shared: "template",
  state: "suspension",
  arriving: "other_host",
} as const;

/** Returns where the guest's memory comes from. */
function originOf({ note }: MachineState): (typeof origins)[keyof typeof origins] {
  return origins[note.machine.plan.memory?.kind ?? "none"];
}

function watch(state: MachineState, known: Readiness | undefined, timeMs: number): MachineStep {
  const origin = originOf(state);
  // A guest from a template is only watched when it has its own identity.
  if (origin === "template" && known === undefined) return stepTo(state);
  const next = known === undefined ? see(state, "hypervisor", timeMs) : becomeReady(state, known);
  // A guest is never ready without its secrets.
  const awaitsSecrets = origin === "boot" && state.note.machine.plan.hasSecrets === true;
  const bootsFromDisk = origin === "boot" && state.note.kernelCommandLine === undefined;
  return followedBy(
    next,
    bootsFromDisk && { kind: "watch_firmware" },
    next.state.ready === undefined && !awaitsSecrets && { kind: "watch_port" },
  );
}

function see(before: MachineState, sign: ReadinessSource, timeMs: number): MachineStep {
  const state = { ...before, signs: new Set([...before.signs, sign]) };
  const source = decideReadiness(state.note, state.signs);
  if (state.ready !== undefined || source === undefined) return stepTo(state);
  const isUnchecked = source === "guest" && state.boot?.marks["unchecked"] !== undefined;
  const readiness = { source: isUnchecked ? "unchecked" : source, boot: state.boot, timeMs } as const;
  return followedBy(becomeReady(state, readiness), { kind: "record", readiness });
}

function becomeReady(state: MachineState, ready: Readiness): MachineStep {
  const event = { kind: "ready", ...ready } as const;
  const warning = originOf(state) === "suspension" && warnOfClock({ ...state, ready }, ready.timeMs);
  return stepTo({ ...state, ready }, { kind: "report", event }, warning);
}

/** Only Blixard's agent corrects the clock of its guest. */
function warnOfClock({ note, signs, ready }: MachineState, timeMs: number): MachineEffect | false {
  const message =
    "The guest's clock stood still while it was halted, and is behind until the guest synchronizes it. With --guest-agent yes, the node corrects it.";
  const hasAnswered = [...signs, ready?.source].some((source) => source === "guest" || source === "ssh");
  if (note.expectsAgent || (note.mayReport && hasAnswered)) return false;
  return { kind: "report", event: { kind: "warned", message, timeMs } };
}

/** An effect that is false is left out. */
function stepTo(state: MachineState, ...effects: readonly (MachineEffect | false)[]): MachineStep {
  return { state, effects: effects.filter((effect) => effect !== false) };
}

function followedBy(next: MachineStep, ...effects: readonly (MachineEffect | false)[]): MachineStep {
  return stepTo(next.state, ...next.effects, ...effects);
}
