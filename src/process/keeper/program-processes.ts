/** The processes of one kept program, and the steps that change them. Each step is recorded before it has an effect. */
import { isAlive, readUptimeSeconds } from "../identity.ts";
import { signalProcess } from "../kill-ladder.ts";
import { replaceNote } from "./kept-process.ts";
import {
  listProcessDirs,
  makeProcessDir,
  type ProcessNote,
  type ProgramProcess,
  readProcesses,
  type RecordedProcess,
  recordPathOf,
  removeProcess,
} from "./program-directory.ts";

export interface Overlap {
  /**
   * Tells a process to take no new work, and to end when it is done. It is repeated until then. Without it, the caller
   * does that in another way.
   */
  readonly finishSignal?: NodeJS.Signals;
  /** A process that takes longer is killed. */
  readonly finishTimeoutMs: number;
  /** Beyond this number, the oldest is killed. */
  readonly maximumFinishing: number;
  /** One of these limits has ended a process. */
  onCutShort?(): void;
}

export interface ProgramProcesses {
  /** It may have ended. */
  serving(): ProgramProcess | undefined;
  /** All others, the oldest first. */
  replaced(): readonly ProgramProcess[];
  /** Returns the folder for a new process. `tidy` removes both, unless `promote` was called. */
  prepare(): string;
  promote(process: ProgramProcess): void;
  remove(process: ProgramProcess, graceMs: number): Promise<void>;
  /** Makes all processes but the serving one finish or end. Do not call it during a start. */
  tidy(): Promise<void>;
}

export function noteOf(version: string, state: ProcessNote["state"]): ProcessNote {
  return { version, state, sinceMs: readUptimeSeconds() * 1000 };
}

export function openProcesses(dir: string, overlap: Overlap | undefined, onChange: () => void): ProgramProcesses {
  const known = new Map(readProcesses(dir).map((process) => [process.dir, process]));
  const unfinishedDirs = new Set(listProcessDirs(dir).filter((processDir) => !known.has(processDir)));
  let lastDir = listProcessDirs(dir).at(-1);
  // A daemon that was killed during a replacement may have left two.
  let serving = [...known.values()].findLast(({ state }) => state === "serving");
  const replaced = (): readonly RecordedProcess[] => [...known.values()].filter((process) => process !== serving);

  function setState(process: ProgramProcess, state: ProcessNote["state"]): RecordedProcess {
    const note = noteOf(process.version, state);
    replaceNote(recordPathOf(process.dir), note);
    const changed = { ...process, ...note };
    known.set(process.dir, changed);
    return changed;
  }

  async function remove(process: ProgramProcess, graceMs: number): Promise<void> {
    // The next daemon must not adopt a process that is about to end.
    if (graceMs > 0) setState(process, "finishing");
    if (process === serving) serving = undefined;
    await removeProcess(process.dir, graceMs);
    known.delete(process.dir);
    onChange();
  }

  /** A process whose start an earlier daemon did not complete also finishes, because it may have taken work. */
  async function finish(process: RecordedProcess, limits: Overlap): Promise<void> {
    const { sinceMs } = process.state === "finishing" ? process : setState(process, "finishing");
    const isLate = readUptimeSeconds() * 1000 - sinceMs > limits.finishTimeoutMs;
    if (isLate || replaced().length > limits.maximumFinishing) {
      await remove(process, 0);
      limits.onCutShort?.();
    } else if (limits.finishSignal !== undefined) signalProcess(process.identity, limits.finishSignal);
  }

  return {
    serving: () => serving,
    replaced,
    prepare() {
      lastDir = makeProcessDir(dir, lastDir);
      unfinishedDirs.add(lastDir);
      return lastDir;
    },
    promote(process) {
      serving = setState(process, "serving");
      unfinishedDirs.delete(process.dir);
      onChange();
    },
    remove,
    async tidy() {
      for (const processDir of unfinishedDirs) {
        await removeProcess(processDir, 0);
        unfinishedDirs.delete(processDir);
      }
      for (const process of replaced()) {
        if (overlap === undefined || !isAlive(process.identity)) await remove(process, 0);
      }
      if (overlap !== undefined) for (const process of replaced()) await finish(process, overlap);
    },
  };
}
