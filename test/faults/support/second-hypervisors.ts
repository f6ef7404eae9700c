/** Watches the processes of the host for a hypervisor that is not frozen although another one has booted its VM. */
import { readFile } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import { NETWORK_HOLD_MS } from "#disks/rules/copy-lease.ts";
import { type Hypervisor, listHypervisors, mayRunGuest } from "#test/cluster/support/hypervisors.ts";
import type { ClusterMachine } from "#test/cluster/support/test-cluster.ts";

/** A guest needs longer to boot. */
const LOOK_MS = 500;

export interface SecondHypervisors extends AsyncDisposable {
  readonly found: readonly string[];
  /** The hypervisors of these machines do not count, because they cannot run. */
  readonly suspended: Set<ClusterMachine>;
}

export function watchSecondHypervisors(machines: readonly ClusterMachine[]): SecondHypervisors {
  const found: string[] = [];
  const suspended = new Set<ClusterMachine>();
  const seen = new Set<number>();
  /** These have a successor, and must be frozen from this time on. */
  const replaced = new Map<number, number>();
  const machineOf = ({ directory }: Hypervisor): ClusterMachine | undefined =>
    machines.find(({ node }) => directory.startsWith(node.dataDirectory));

  async function look(): Promise<void> {
    const awake = machines.filter((machine) => !suspended.has(machine));
    const all = (await listHypervisors()).filter((one) => awake.some((machine) => machine === machineOf(one)));
    for (const newcomer of all.filter(({ pid }) => !seen.has(pid))) {
      const other = all.find(({ vmId, pid }) => vmId === newcomer.vmId && seen.has(pid));
      seen.add(newcomer.pid);
      const commandLine = other === undefined ? "" : await readCommandLine(newcomer);
      // The receiver of a migration boots nothing. The nodes' logs show whether it runs its guest too early.
      if (other === undefined || commandLine === "" || commandLine.includes("\0-incoming\0")) continue;
      const holdMs = commandLine.includes("\0-name\0db\0") ? NETWORK_HOLD_MS : 0;
      replaced.set(other.pid, performance.now() + holdMs);
    }
    for (const old of all.filter(({ pid }) => (replaced.get(pid) ?? Infinity) <= performance.now())) {
      if (!mayRunGuest(old.pid)) continue;
      replaced.delete(old.pid);
      found.push(`${new Date().toISOString()}: ${old.vmId} runs on ${machineOf(old)?.id} beside its successor`);
    }
  }

  const ended = new AbortController();
  const looking = (async () => {
    for (; !ended.signal.aborted; await delay(LOOK_MS)) await look();
  })();
  return {
    found,
    suspended,
    [Symbol.asyncDispose]() {
      ended.abort();
      return looking;
    },
  };
}

function readCommandLine({ pid }: Hypervisor): Promise<string> {
  return readFile(`/proc/${pid}/cmdline`, "utf8").catch(() => "");
}
