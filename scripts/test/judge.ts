/** Decides from the end of a process whether its jobs have passed. Pure. */
import { WAIVED } from "#test/support/capability.ts";
import { DAEMON_ENDED, DAEMON_LOGGED_ERROR } from "#test/support/daemon-watch.ts";
import { type Job, NO_TESTS, type Outcome } from "./job.ts";
import type { TimedLine } from "./test-lines.ts";

export interface ProcessEnd {
  /** A number or the name of a signal. */
  readonly exit: number | string;
  readonly hasTimedOut: boolean;
  readonly durationMs: number;
  readonly lines: readonly TimedLine[];
  /** All that it printed. */
  readonly output: string;
  /** Commands of the processes that it left running. */
  readonly survivors: readonly string[];
}

const SHOWN_LINES = 80;

/** @param jobs those that shared the process */
export function judge(jobs: readonly Job[], end: ProcessEnd): Outcome[] {
  const linesOfFile = splitByFile(end.lines);
  // A fault of the process cannot be assigned to one of its files.
  const faults = findProcessFaults(
    end,
    jobs.every(({ command }) => command === undefined),
  );
  // A test may have failed for another reason first, and then does not name the daemon.
  if (end.exit !== 0) faults.push(...end.output.split("\n").filter(isDaemonFault).slice(0, 1));
  return jobs.map((job) => {
    if (job.command !== undefined) {
      const result = faults.length > 0 ? "failed" : "passed";
      return { job, result, durationMs: end.durationMs, tests: NO_TESTS, details: faults };
    }
    const lines = linesOfFile.get(job.file) ?? [];
    const spanMs = (lines.at(-1)?.timeMs ?? 0) - (lines[0]?.timeMs ?? 0);
    return judgeTests(job, lines, faults, jobs.length === 1 ? end.durationMs : spanMs);
  });
}

function splitByFile(lines: readonly TimedLine[]): Map<string | undefined, TimedLine[]> {
  let file: string | undefined;
  return Map.groupBy(lines, (line) => (file = line.kind === "file" ? line.file : file));
}

function findProcessFaults(end: ProcessEnd, hasTests: boolean): string[] {
  const { exit, hasTimedOut, durationMs, lines, survivors } = end;
  const output = end.output.trimEnd().split("\n").slice(-SHOWN_LINES).join("\n");
  if (hasTimedOut) {
    const last = lines.findLast((line) => line.kind === "began");
    const where = last === undefined ? "" : ` The last test that began is "${last.name}".`;
    return [`It was ended after its limit of ${Math.round(durationMs / 60_000)} minutes.${where}\n${output}`];
  }
  if (hasTests && lines.at(-1)?.kind !== "end") return [`It ended with ${exit} before its last test:\n${output}`];
  // Failed tests give the code 1, and have their own messages.
  const isExplained = exit === 0 || (exit === 1 && lines.some(({ kind }) => kind === "failed"));
  return [
    ...(isExplained ? [] : [`It ended with ${exit}:\n${output}`]),
    ...survivors.map((command) => `It left a process running: ${command}`),
  ];
}

function isDaemonFault(text: string): boolean {
  return text.includes(DAEMON_ENDED) || text.includes(DAEMON_LOGGED_ERROR);
}

function judgeTests(job: Job, lines: readonly TimedLine[], faults: readonly string[], durationMs: number): Outcome {
  const passed = lines.filter(({ kind }) => kind === "passed").length;
  const skipped = lines.filter((line) => line.kind === "skipped");
  const waived = skipped.filter(({ reason }) => reason.startsWith(WAIVED));
  const failures = [
    ...lines.filter((line) => line.kind === "failed").map(({ name, error }) => `✖ ${name}\n${error}`),
    ...skipped
      .filter((line) => !waived.includes(line))
      .map(({ name, reason }) => `✖ ${name}\nIt was skipped (${reason}), but nobody has waived what it needs.`),
  ];
  const tests = { passed, failed: failures.length, waived: waived.length };
  const details = [...failures, ...faults];
  if (details.length === 0 && passed + waived.length === 0) details.push("It ran no test.");
  if (details.length > 0) return { job, result: "failed", durationMs, tests, details };
  const reasons = [...new Set(waived.map(({ reason }) => reason))];
  return { job, result: waived.length > 0 ? "waived" : "passed", durationMs, tests, details: reasons };
}
