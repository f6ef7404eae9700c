/** Watches the processes of the host for a hypervisor that boots a VM while another one still has it. */
import { readFile } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import { type Hypervisor, listHypervisors } from "#test/cluster/support/hypervisors.ts";
import type { ClusterMachine } from "#test/cluster/support/test-cluster.ts";

/** A guest needs longer to boot. */
const LOOK_MS = 500;

export interface SecondHypervisors extends AsyncDisposable {
  readonly found: readonly string[];
  /** The hypervisors of these machines do not count, because they cannot run. */
  readonly frozen: Set<ClusterMachine>;
}

export function watchSecondHypervisors(machines: readonly ClusterMachine[]): SecondHypervisors {
  const found: string[] = [];
  const frozen = new Set<ClusterMachine>();
  const seen = new Set<number>();
  const machineOf = ({ directory }: Hypervisor): ClusterMachine | undefined =>
    machines.find(({ node }) => directory.startsWith(node.dataDirectory));

  async function look(): Promise<void> {
    const awake = machines.filter((machine) => !frozen.has(machine));
    const all = (await listHypervisors()).filter((one) => awake.some((machine) => machine === machineOf(one)));
    for (const newcomer of all.filter(({ pid }) => !seen.has(pid))) {
      const other = all.find(({ vmId, pid }) => vmId === newcomer.vmId && seen.has(pid));
      seen.add(newcomer.pid);
      if (other === undefined || !(await boots(newcomer))) continue;
      const nodes = [other, newcomer].map((one) => machineOf(one)?.id).join(" and ");
      found.push(`${new Date().toISOString()}: ${newcomer.vmId} has hypervisors on ${nodes}`);
    }
  }

  const ended = new AbortController();
  const looking = (async () => {
    for (; !ended.signal.aborted; await delay(LOOK_MS)) await look();
  })();
  return {
    found,
    frozen,
    [Symbol.asyncDispose]() {
      ended.abort();
      return looking;
    },
  };
}

/** The receiver of a migration boots nothing. The nodes' logs show whether it runs its guest too early. */
async function boots({ pid }: Hypervisor): Promise<boolean> {
  const commandLine = await readFile(`/proc/${pid}/cmdline`, "utf8").catch(() => "");
  return commandLine !== "" && !commandLine.includes("\0-incoming\0");
}
