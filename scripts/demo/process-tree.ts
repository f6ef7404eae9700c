// Finds all processes of a node, and ends them like a power failure.

import { readdir, readFile } from "node:fs/promises";

interface Process {
  readonly pid: number;
  readonly parentPid: number;
  readonly commandLine: string;
}

/** The daemon, all that runs with the node's directories, and their descendants. */
export async function listNodeProcesses(daemonPid: number, directories: readonly string[]): Promise<Process[]> {
  const processes = await listProcesses();
  // The guardian and the programs of networks outlive the daemon, so they may have another parent.
  const tree = processes.filter(
    ({ pid, commandLine }) =>
      pid === daemonPid || directories.some((directory) => commandLine.includes(`${directory}/`)),
  );
  // The loop also visits children that it adds.
  for (const { pid } of tree) {
    tree.push(...processes.filter((each) => each.parentPid === pid && !tree.includes(each)));
  }
  return tree;
}

/** @returns the number of processes */
export async function killNode(daemonPid: number, directories: readonly string[]): Promise<number> {
  let count = 0;
  // The node can start a process between the listing and the signal, so one round is not enough.
  for (;;) {
    const tree = await listNodeProcesses(daemonPid, directories);
    if (tree.length === 0) return count;
    for (const { pid } of tree) {
      try {
        process.kill(pid, "SIGKILL");
      } catch {
        // It has already ended with its parent.
      }
    }
    while ((await listProcesses()).some(({ pid }) => tree.some((killed) => killed.pid === pid)));
    count += tree.length;
  }
}

/** Excludes zombies. */
async function listProcesses(): Promise<Process[]> {
  const entries = (await readdir("/proc")).filter((name) => /^\d+$/.test(name));
  const found = await Promise.all(
    entries.map(async (name) => {
      const [stat, commandLine] = await Promise.all([read(`/proc/${name}/stat`), read(`/proc/${name}/cmdline`)]);
      // The program's name is in parentheses and may contain any character.
      const [state = "Z", parentPid = "0"] = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
      return state === "Z" || stat === "" ? [] : [{ pid: Number(name), parentPid: Number(parentPid), commandLine }];
    }),
  );
  return found.flat();
}

function read(path: string): Promise<string> {
  return readFile(path, "utf8").catch(() => "");
}
