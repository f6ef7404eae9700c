/** Describes how the program of a container image has ended. Pure. */
import { signalNameOf } from "./signals.ts";
import type { VmExit } from "./vm-exit.ts";

export interface ProgramExit {
  readonly code: number;
  /** 0: the process has exited by itself. */
  readonly signal: number;
  readonly outOfMemory: boolean;
}

/** The codes of shells and of Docker. */
const usualMeanings: Readonly<Record<number, string>> = {
  126: ", which usually means that a command cannot be executed",
  127: ", which usually means that a command was not found",
};

const SIGILL = 4;
/** A shell adds the signal that has killed its command to this, and exits with the sum. */
const SIGNALLED_CODE = 128;
const ADVICE_ON_PROCESSOR =
  'The program may need an instruction that the guest\'s processor lacks, such as AVX. To give it all that the node has, write cpu = "host" in its file (in a Compose file, under x-blixard), or update it with --cpu host';

/** @param program is empty if the VM has only one. With `stopped`, the program was asked to end */
export function exitOfProgram(
  { code, signal, outOfMemory }: ProgramExit,
  { program = "", stopped = false }: { readonly program?: string | undefined; readonly stopped?: boolean } = {},
): Omit<VmExit, "timeMs"> {
  const subject = program === "" ? "" : `program ${program}: `;
  const how =
    signal === 0
      ? { exitCode: code, signal: undefined, detail: `${subject}exit code ${code}${usualMeanings[code] ?? ""}` }
      : { exitCode: undefined, signal: signalNameOf(signal), detail: `${subject}killed by ${signalNameOf(signal)}` };
  if (stopped) return { ...how, cause: "shutdown" };
  if (outOfMemory) return { ...how, cause: "out_of_memory" };
  if (signal === SIGILL || (signal === 0 && code === SIGNALLED_CODE + SIGILL))
    return { ...how, cause: "program_failed", detail: `${how.detail}. ${ADVICE_ON_PROCESSOR}` };
  return { ...how, cause: how.exitCode === 0 ? "completed" : "program_failed" };
}
