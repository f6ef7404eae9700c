/**
 * If a daemon is killed while it starts a jail, bubblewrap's outer process dies, and its child waits for it for ever. The
 * command line of each jail that must not outlive the daemon has a mark, by which the next daemon finds that child.
 */
import { readdirSync } from "node:fs";
import { readIdentity } from "./identity.ts";
import { signalProcess } from "./kill-ladder.ts";
import { readOrEmptySync } from "./read-file.ts";

let mark: readonly string[] = [];

/** Returns arguments of bubblewrap that have no effect. */
export function markOfJails(): readonly string[] {
  return mark;
}

/**
 * Ends what earlier processes with this name have left, and marks the jails of this one. Call it before the first jail.
 * @param owner a name that no other running process has
 */
export function takeOverJails(owner: string): void {
  mark = ["--unsetenv", `BLIXARD_JAIL_OF_${owner}`];
  for (const name of readdirSync("/proc").filter((each) => /^\d+$/.test(each))) {
    // The command line of a process that waits for a disk can block its reader, so the name is read first.
    const identity = readOrEmptySync(`/proc/${name}/comm`) === "bwrap\n" ? readIdentity(Number(name)) : undefined;
    if (identity !== undefined && readOrEmptySync(`/proc/${name}/cmdline`).includes(`\0${mark.join("\0")}\0`))
      signalProcess(identity, "SIGKILL");
  }
}
