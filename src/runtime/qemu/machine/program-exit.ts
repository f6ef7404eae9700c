/** Reads how the program of a container image ended, and how its guest had booted, from the guest's last line on the agent's port. Pure. */
import * as z from "zod/mini";
import { unlessThrown } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import { type GuestReady, parseReady } from "../channel/guest-reports.ts";
import { exitOfProgram } from "#model/vm/program-exit.ts";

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

/** @param agentTail the last output of the guest's agent. Undefined if it has no such report */
export function findProgramExit(agentTail: string): Omit<VmExit, "timeMs"> | undefined {
  const report = matchJson(exitReport, lastLineOf(agentTail));
  return report && exitOfProgram(report, report);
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
