/** Reads how the program of a container image ended, and how its guest had booted, from the guest's last line on the agent's port. Pure. */
import * as z from "zod/mini";
import { unlessThrown } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import { signalNameOf } from "#model/vm/signals.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import { type GuestReady, parseReady } from "../channel/guest-reports.ts";

/** `guest/boot/container` writes it. */
const exitReport = z.object({
  type: z.literal("exit"),
  code: z.int().check(z.gte(0), z.lte(255)),
  /** 0: the program has exited by itself. */
  signal: z.int().check(z.gte(0), z.lte(64)),
  outOfMemory: z.boolean(),
  /** The host has asked for the end. */
  stopped: z.boolean(),
  /** It is empty if the VM has only one. */
  program: z.optional(z.string().check(z.regex(/^[a-z0-9-]{0,63}$/))),
});

/** It has a schema of its own, so that an invalid boot cannot hide the exit. */
const bootReport = z.object({ type: z.literal("exit"), boot: z.array(z.string()) });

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

/** @param agentTail the last output of the guest's agent. Undefined if it has no such report */
export function findProgramExit(agentTail: string): Omit<VmExit, "timeMs"> | undefined {
  const report = matchJson(exitReport, lastLineOf(agentTail));
  if (report === undefined) return undefined;
  const { code, signal, outOfMemory, stopped, program = "" } = report;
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

/** @param ageSeconds the highest possible uptime */
export function findBootAtExit(agentTail: string, ageSeconds: number): GuestReady | undefined {
  const report = matchJson(bootReport, lastLineOf(agentTail));
  return report && unlessThrown(() => parseReady(report.boot, ageSeconds));
}

/** Earlier lines may be the output of a command. */
function lastLineOf(tail: string): string {
  return /\n([^\n]*)\n$/.exec(`\n${tail}`)?.[1] ?? "";
}
