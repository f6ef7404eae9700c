/** Finds hypervisors by the processes of this machine, independently of what the nodes report. */
import { readFileSync } from "node:fs";
import { readdir, readFile, readlink } from "node:fs/promises";
import { constants } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { unlessThrown } from "#base/errors.ts";
import { readProcessStat } from "#process/identity.ts";

export interface Hypervisor {
  readonly pid: number;
  readonly vmId: string;
  /** Where it runs: in the data directory of its node. */
  readonly directory: string;
}

const LOOK_MS = 100;
const KILL_BIT = 1n << BigInt(constants.signals.SIGKILL - 1);

/** Hypervisors of all nodes on this host. */
export async function listHypervisors(): Promise<readonly Hypervisor[]> {
  const found: Hypervisor[] = [];
  for (const entry of (await readdir("/proc")).filter((name) => /^\d+$/.test(name))) {
    const argv = (await readFile(`/proc/${entry}/cmdline`, "utf8").catch(() => "")).split("\0");
    const vmId = argv[argv.indexOf("-uuid") + 1];
    if (argv[0]?.includes("qemu-system") !== true || !argv.includes("-uuid") || vmId === undefined) continue;
    const directory = await readlink(`/proc/${entry}/cwd`).catch(() => "");
    found.push({ pid: Number(entry), vmId, directory });
  }
  return found;
}

/** Process ids of a VM's hypervisors. */
export async function hypervisorsOf(vmId: string): Promise<readonly number[]> {
  return (await listHypervisors()).filter((one) => one.vmId === vmId).map(({ pid }) => pid);
}

export function isFrozen(pid: number): boolean {
  return readProcessStat(pid)?.state === "T";
}

/** A frozen process that is killed wakes up in order to end, but runs none of its own code again. */
export function mayRunGuest(pid: number): boolean {
  const status = unlessThrown(() => readFileSync(`/proc/${pid}/status`, "utf8"));
  if (status === undefined || /^State:\s+[TZX]/m.test(status)) return false;
  const pending = Array.from(status.matchAll(/^(?:Sig|Shd)Pnd:\s+(\w+)/gm), ([, mask]) => BigInt(`0x${mask}`));
  return pending.every((mask) => (mask & KILL_BIT) === 0n);
}

export interface HypervisorWatch extends AsyncDisposable {
  /** Maximum number of hypervisors that ran for each VM at the same time, by its ID. A frozen one does not run. */
  end(): Promise<ReadonlyMap<string, number>>;
}

/** Other tests may run guests at the same time, so only those below these directories count. */
export function watchHypervisors(dataDirectories: readonly string[]): HypervisorWatch {
  const ended = new AbortController();
  const looking = (async () => {
    const most = new Map<string, number>();
    while (!ended.signal.aborted) {
      const own = (await listHypervisors()).filter(({ directory }) =>
        dataDirectories.some((dataDirectory) => directory.startsWith(dataDirectory)),
      );
      const running = own.filter(({ pid }) => mayRunGuest(pid));
      const byVm = Map.groupBy(running, ({ vmId }) => vmId);
      for (const [vmId, { length }] of byVm) most.set(vmId, Math.max(length, most.get(vmId) ?? 0));
      await delay(LOOK_MS);
    }
    return most;
  })();
  const end = (): Promise<ReadonlyMap<string, number>> => {
    ended.abort();
    return looking;
  };
  return { end, [Symbol.asyncDispose]: async () => void (await end()) };
}
