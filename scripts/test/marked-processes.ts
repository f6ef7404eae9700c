/** All processes of a job inherit a mark in their environment. So they are found even after their parent has ended. */
import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";

export const MARK_VARIABLE = "BLIXARD_TEST_RUN";
const POLL_MS = 100;

/**
 * Kills the processes with this mark that do not end within `graceMs`.
 * @returns their commands
 */
export async function endMarkedProcesses(mark: string, graceMs: number): Promise<string[]> {
  const deadlineMs = performance.now() + graceMs;
  while (performance.now() < deadlineMs && listMarked(mark).length > 0) await pause(POLL_MS);
  const survivors = listMarked(mark);
  // A process may start another one just before it is killed.
  for (let left = survivors; left.length > 0; left = listMarked(mark)) {
    for (const { pid } of left) ignoreEnded(() => process.kill(pid, "SIGKILL"));
    await pause(POLL_MS);
  }
  return survivors.map(({ command }) => command);
}

function listMarked(mark: string): { readonly pid: number; readonly command: string }[] {
  const pids = readdirSync("/proc").filter((entry) => /^\d+$/.test(entry));
  return pids.flatMap((pid) => {
    const read = (name: string): string => ignoreEnded(() => readFileSync(`/proc/${pid}/${name}`, "latin1")) ?? "";
    if (!read("environ").includes(`${MARK_VARIABLE}=${mark}\0`)) return [];
    return { pid: Number(pid), command: read("cmdline").replaceAll("\0", " ").slice(0, 200) };
  });
}

/** The process may have ended, or may belong to another user. */
function ignoreEnded<T>(use: () => T): T | undefined {
  try {
    return use();
  } catch {
    return undefined;
  }
}
