/**
 * A restart that touches only some programs of a VM, and needs no boot. Pure.
 *
 * It is an ordinary restart, with a new restart generation, so releases, their judge and their rollback treat it as any
 * other. `ProgramControl` only permits the node to give the running guest a new plan instead. A node that cannot do so
 * boots the guest, which has the same result.
 */

/** Names the programs that an operation touches. */
export interface ProgramChange {
  readonly restarted: readonly string[];
  /** These are new, or were stopped. */
  readonly started: readonly string[];
  /** These are stopped, or removed. */
  readonly stopped: readonly string[];
}

export interface ProgramControl {
  /** This restart was the last that needed no boot. */
  readonly restartGeneration: number;
  /** The last one before it that needed a boot. A node that has missed that one still has to boot the guest. */
  readonly bootGeneration: number;
  /** Has the restart generation at which each program last got a new process. The guest follows changes of it. */
  readonly revisions: Readonly<Record<string, number>>;
  /** A user has stopped these programs. They stay stopped after a move, a crash and a failover. */
  readonly stopped: readonly string[];
}

/** A request waits at most this long for a program that restarts. Most clients would have given up by then. */
export const LONGEST_HOLD_MS = 60_000;

export const programRestartStates = ["stopping", "starting", "ready", "failed"] as const;

/** A node reports this about the last such restart of its guest. */
export interface ProgramRestart {
  /** The VM is ready again when these are. */
  readonly programs: readonly string[];
  readonly state: (typeof programRestartStates)[number];
  /** It has its state since this time. */
  readonly timeMs: number;
  /** Says what the node waits for, or what has failed. */
  readonly message: string;
  /** Routes and published ports keep new requests waiting. */
  readonly holdsRequests: boolean;
  /** These programs accepted connections before, so requests wait until they do so again. */
  readonly listeningPrograms: readonly string[];
}

interface Requested {
  readonly restartGeneration: number;
  readonly programControl?: ProgramControl | undefined;
}

interface Observed {
  readonly observedRestartGeneration: number;
}

/** Returns the generation of the last restart that needs a boot. A server of 0.2.0 leaves `programControl` as it is. */
export function bootGenerationOf({ restartGeneration, programControl }: Requested): number {
  return programControl?.restartGeneration === restartGeneration ? programControl.bootGeneration : restartGeneration;
}

/** Describes the programs at the VM's present restart generation, also if that needed a boot. */
export function programControlOf(requested: Requested): ProgramControl {
  const { restartGeneration, programControl: { revisions = {}, stopped = [] } = {} } = requested;
  return { restartGeneration, bootGeneration: bootGenerationOf(requested), revisions, stopped };
}

/** The guest is about to end for a restart. */
export function owesBoot(requested: Requested, { observedRestartGeneration }: Observed): boolean {
  return observedRestartGeneration < bootGenerationOf(requested);
}

/** The node has yet to start the new processes. Until it holds requests, the old ones serve. */
export function owesProgramRestart(requested: Requested, observed: Observed): boolean {
  return observed.observedRestartGeneration < requested.restartGeneration && !owesBoot(requested, observed);
}

interface RestartingVm {
  readonly intent: Requested & { readonly generation: number };
  readonly status: Observed & {
    readonly observedGeneration: number;
    readonly programRestart?: ProgramRestart | undefined;
  };
}

/** The guest cannot be moved or saved meanwhile, because its disks differ from its settings, or requests wait for it. */
export function isChangingPrograms({ intent, status }: RestartingVm): boolean {
  return owesProgramRestart(intent, status) || status.programRestart?.holdsRequests === true;
}

/** Returns undefined if all programs that were restarted are ready. */
export function whyProgramsAreNotReady({ intent, status }: RestartingVm): string | undefined {
  const { state = "ready", message = "" } = status.programRestart ?? {};
  const isPreparing = state !== "stopping" && failureOfProgramRestart({ intent, status }) === undefined;
  if (isPreparing && owesProgramRestart(intent, status)) return "its node prepares the programs that change";
  return state === "ready" ? undefined : message;
}

/** Returns why the last restart has failed for good, as when a migration has ended with an error. */
export function failureOfProgramRestart({ intent, status }: RestartingVm): string | undefined {
  const isCurrent = status.observedGeneration >= intent.generation;
  return isCurrent && status.programRestart?.state === "failed" ? status.programRestart.message : undefined;
}

/** The guest has had its present programs since this time. Undefined: no guest runs. */
export function startOfPrograms(status: RestartingVm["status"] & { readonly startTimeMs: number | undefined }) {
  return status.programRestart?.timeMs ?? status.startTimeMs;
}

/** A program may be called "constructor". */
export function revisionOf(control: Pick<ProgramControl, "revisions"> | undefined, program: string): number {
  return control !== undefined && Object.hasOwn(control.revisions, program) ? (control.revisions[program] ?? 0) : 0;
}

export function stoppedProgramsOf({ programControl }: Pick<Requested, "programControl">): readonly string[] {
  return programControl?.stopped ?? [];
}

/** `program web`, or `programs web and worker` */
export function programsText(names: readonly string[]): string {
  const last = names.at(-1) ?? "";
  return names.length > 1 ? `programs ${names.slice(0, -1).join(", ")} and ${last}` : `program ${last}`;
}

/** Returns a text such as "restarts program web, and stops program worker". */
export function describeProgramChange(change: ProgramChange, tense: "present" | "past"): string {
  const parts = [
    [tense === "past" ? "restarted" : "restarts", change.restarted],
    [tense === "past" ? "started" : "starts", change.started],
    [tense === "past" ? "stopped" : "stops", change.stopped],
  ] as const;
  const texts = parts.flatMap(([verb, names]) => (names.length === 0 ? [] : `${verb} ${programsText(names)}`));
  return texts.join(", and ") || `${parts[0][0]} no program`;
}
