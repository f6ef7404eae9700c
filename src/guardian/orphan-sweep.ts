/**
 * The last protection against a second copy of a guest. The kernel kills guests with their guardian, except between a
 * fork and the start of the program. Guests have their guardian's state folder in their environment. A new guardian,
 * which is alone because of its lock, kills all processes that still have it. The inode of the folder is compared too,
 * because another folder may now have the same path, with its own guardian.
 */
import { readdirSync } from "node:fs";
import { readDirectoryIdentity } from "#process/directory-identity.ts";
import { type ProcessIdentity, readIdentity, readProcessStat } from "#process/identity.ts";
import { endProcess } from "#process/kill-ladder.ts";
import { readOrEmptySync } from "#process/read-file.ts";

const MARK = "BLIXARD_GUARDIAN_STATE";
const DIRECTORY_MARK = "BLIXARD_GUARDIAN_DIRECTORY";

/** Environment variables of everything that the guardian starts. */
export function guestEnvironment(stateDir: string): Readonly<Record<string, string>> {
  return {
    PATH: "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    [MARK]: stateDir,
    [DIRECTORY_MARK]: readDirectoryIdentity(stateDir) ?? "",
  };
}

/** Kills what an earlier guardian of the same folder left. Returns the number of processes. */
export async function sweepOrphans(stateDir: string): Promise<number> {
  const orphans = findProcessesWith(`${MARK}=${stateDir}`, `${DIRECTORY_MARK}=${readDirectoryIdentity(stateDir)}`);
  await Promise.all(orphans.map((orphan) => endProcess(orphan, { graceMs: 0 })));
  return orphans.length;
}

/** PIDs of the guardians whose guests were started for the folder with this identity, wherever it is now. */
export function findGuardians(directory: string): readonly number[] {
  const pids = findProcessesWith(`${DIRECTORY_MARK}=${directory}`).map(({ pid }) => pid);
  const parents = pids.flatMap((pid) => readProcessStat(pid)?.parentPid ?? []);
  // The processes that wait for a guest in the jail are marked too.
  return [...new Set(parents)].filter((pid) => !pids.includes(pid));
}

function findProcessesWith(...variables: readonly string[]): ProcessIdentity[] {
  return readdirSync("/proc").flatMap((name) => {
    if (!/^\d+$/.test(name) || Number(name) === process.pid) return [];
    // The process may belong to another user, or have ended.
    const environment = readOrEmptySync(`/proc/${name}/environ`).split("\0");
    if (!variables.every((variable) => environment.includes(variable))) return [];
    return readIdentity(Number(name)) ?? [];
  });
}
