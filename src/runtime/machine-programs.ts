/**
 * Declares how the node changes the programs of a running guest. Every call can be repeated, also by the next daemon.
 * All may throw the reason of their signal, the errors of `GuestChannel`, and HYPERVISOR_FAILED.
 *
 *   prepare ─► (the node holds requests) ─► apply ─► list, until the new programs are ready
 */
import type { MaterializedImage } from "#model/image/image.ts";
import type { SecretValues } from "#model/secret/vm-secrets.ts";
import type { ProgramControl } from "#model/program-restart.ts";
import type { VmOwner, VmSpec } from "#model/vm/vm.ts";
import type { ProgramExit } from "#model/vm/program-exit.ts";

/** All that decides which programs a guest runs, and how. */
export interface ProgramRequest {
  readonly vmId: string;
  readonly project: string;
  readonly vmName: string;
  readonly spec: VmSpec;
  /** It decides with the spec which lease the guest gets. */
  readonly owner?: VmOwner | undefined;
  readonly image: MaterializedImage;
  /** The values of `spec.secrets`, if there are any. The guest gets them before it is ready. */
  readonly secrets?: SecretValues | undefined;
  /** Its programs are told to export their metrics every 10 s, because releases are judged by them. */
  readonly hasFrequentMetrics?: boolean | undefined;
  /** The guest does not give up its ready commands. */
  readonly mustPassCheck?: boolean | undefined;
  /** Says which programs stay stopped, and tells each process of a program from the next. */
  readonly programControl?: Pick<ProgramControl, "revisions" | "stopped"> | undefined;
  /** A root disk from before this time is replaced, if it does not fit the spec. */
  readonly rootResetTimeMs?: number | undefined;
  readonly runs?: readonly GuestRun[] | undefined;
}

/** The program of an inner VM (`model/vm/inner-vm.ts`). It runs once, and its output goes to the log of that VM. */
export interface GuestRun {
  /** It has this name in the guest. */
  readonly program: string;
  readonly instanceId: string;
  readonly startTimeMs: number;
  readonly request: ProgramRequest;
}

export interface MachinePrograms {
  /** Returns the request of the launch or of the last `apply`. It has each run that the guest may have a part of. */
  current(): Promise<ProgramRequest>;
  /** Gives the guest the images and files of new and changed programs, and lets it make their roots. No process ends. */
  prepare(request: ProgramRequest, signal: AbortSignal): Promise<void>;
  /**
   * Stops the programs that have changed or left, starts the new ones, and takes away the images that no program uses.
   * The guest goes on with that if the daemon ends.
   */
  apply(request: ProgramRequest, signal: AbortSignal): Promise<void>;
  list(signal: AbortSignal): Promise<readonly ProgramStatus[]>;
  /** Returns those of the programs that accept connections, at a TCP port or at a Unix socket. */
  listListening(programs: readonly string[], signal: AbortSignal): Promise<readonly string[]>;
}

export interface ProgramStatus {
  readonly name: string;
  /** `waiting`: it has failed, and starts again after a pause. `ended`: it does not start again. */
  readonly state: "starting" | "ready" | "waiting" | "ended" | "stopped";
  /** Its last process has ended in this way. */
  readonly exit?: ProgramExit | undefined;
}
