/** Measures what a node uses beside its present VMs. The kernel is the source for all but the size of the store. */
import { lstat, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import type { ClusterMachine } from "#test/cluster/support/test-cluster.ts";
import { listNodeProcesses } from "../../../scripts/demo/process-tree.ts";
import type { Values } from "./levels.ts";

/** @param vms those of the cluster. What is left of any other VM counts. */
export async function measureNode(machine: ClusterMachine, vms: readonly Vm[]): Promise<Values> {
  const { node } = machine;
  const present = vms.filter(({ status, diskCopy }) => [status?.nodeId, diskCopy?.nodeId].includes(machine.id));
  const isOfVm = (text: string): boolean => present.some(({ id }) => text.includes(id));

  const all = await listNodeProcesses(node.daemonPid, [node.dataDirectory, await node.runDirectory()]);
  const pids = all.filter(({ commandLine }) => !isOfVm(commandLine)).map(({ pid }) => pid);
  const paths = (await readdir(node.dataDirectory, { recursive: true })).filter((path) => !isOfVm(path));
  const store = /^blixard_raft_storage_usage_bytes\{.*"in_use".*\} (\S+)/m.exec(await machine.scrape());
  return {
    "MiB of the daemon": await readMemoryMib(node.daemonPid),
    "MiB of other programs": await sum(
      pids.filter((pid) => pid !== node.daemonPid),
      readMemoryMib,
    ),
    descriptors: await sum(pids, async (pid) => (await readdir(`/proc/${pid}/fd`)).length),
    processes: pids.length,
    "KiB in the store": Number(store?.[1] ?? 0) / 1024,
    "MiB on the disk": await sum(paths, async (path) => (await lstat(join(node.dataDirectory, path))).blocks / 2048),
  };
}

/** Without the pages of files, which the kernel takes and gives as it likes. */
async function readMemoryMib(pid: number): Promise<number> {
  return Number(/^RssAnon:\s*(\d+)/m.exec(await readFile(`/proc/${pid}/status`, "utf8"))?.[1] ?? 0) / 1024;
}

/** A process or a file that has ended meanwhile counts as 0. */
async function sum<T>(items: readonly T[], measure: (item: T) => Promise<number>): Promise<number> {
  const values = await Promise.all(items.map((item) => measure(item).catch(() => 0)));
  return values.reduce((total, value) => total + value, 0);
}
