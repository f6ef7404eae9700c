/** Finds the servers of the copies that a node keeps. */
import { readFile } from "node:fs/promises";
import { pidsMentioning } from "./test-node.ts";

/** Returns those that write to a disk. If they hang, writes wait, but the guest keeps its lease. */
export async function diskServerPids(dataDirectory: string): Promise<readonly number[]> {
  const found: number[] = [];
  for (const pid of await pidsMentioning(dataDirectory)) {
    const commandLine = await readFile(`/proc/${pid}/cmdline`, "utf8").catch(() => "");
    if (/^[^\0]*qemu-nbd\0.*"qcow2"/.test(commandLine)) found.push(pid);
  }
  return found;
}
