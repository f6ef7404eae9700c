/**
 * All processes of a job inherit a mark, so they are found even after their parent has ended. A variable would not do,
 * because guardians and guests get an empty environment. The mark is the limit of file locks, which Linux has not enforced
 * since 2.4.25 (getrlimit(2)).
 */
import { randomInt } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";

const POLL_MS = 100;
const KILL_ROUNDS = 100;

/** @returns a new mark, and the beginning of a command that sets it */
export function createMark(): { readonly mark: number; readonly prefix: readonly string[] } {
  const mark = randomInt(2 ** 30, 2 ** 31);
  return { mark, prefix: ["prlimit", `--locks=${mark}:`, "--"] };
}

/**
 * Kills the processes with this mark that do not end within `graceMs`.
 * @returns their commands
 */
export async function endMarkedProcesses(mark: number, graceMs: number): Promise<string[]> {
  const deadlineMs = performance.now() + graceMs;
  while (performance.now() < deadlineMs && listMarked(mark).length > 0) await pause(POLL_MS);
  const survivors = listMarked(mark);
  // A process may start another one just before it is killed.
  for (let round = 0, left = survivors; round < KILL_ROUNDS && left.length > 0; round++, left = listMarked(mark)) {
    for (const { pid } of left) ignoreEnded(() => process.kill(pid, "SIGKILL"));
    await pause(POLL_MS);
  }
  return survivors.map(({ command }) => command);
}

function listMarked(mark: number): { readonly pid: number; readonly command: string }[] {
  const pids = readdirSync("/proc").filter((entry) => /^\d+$/.test(entry));
  return pids.flatMap((pid) => {
    const read = (name: string): string => ignoreEnded(() => readFileSync(`/proc/${pid}/${name}`, "latin1")) ?? "";
    if (!read("limits").includes(` ${mark} `)) return [];
    const command = read("cmdline").replaceAll("\0", " ").slice(0, 200);
    // A process without a command has ended, and only waits for its parent.
    return command === "" ? [] : { pid: Number(pid), command };
  });
}

/** The process may have ended. */
function ignoreEnded<T>(use: () => T): T | undefined {
  try {
    return use();
  } catch {
    return undefined;
  }
}
