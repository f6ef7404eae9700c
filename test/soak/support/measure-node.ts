/** Measures what a node uses beside its present VMs. The kernel is the source for all but the size of the store. */
import { lstat, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { kindPrefix, STORE_PREFIX } from "#store/kv/keys.ts";
import { readRecords } from "#test/cluster/support/read-records.ts";
import type { ClusterMachine } from "#test/cluster/support/test-cluster.ts";
import { listNodeProcesses } from "../../../scripts/demo/process-tree.ts";
import type { Values } from "./levels.ts";

/** @param listVms those of the cluster. What is left of any other VM counts. */
export async function measureNode(machine: ClusterMachine, listVms: () => Promise<readonly Vm[]>): Promise<Values> {
  const { node } = machine;
  const before = await listVms();
  const all = await listNodeProcesses(node.daemonPid, [node.dataDirectory, await node.runDirectory()]);
  const allPaths = await readdir(node.dataDirectory, { recursive: true });
  // A release goes on meanwhile. One guest that counted would raise the reference above any leak.
  const vms = [...before, ...(await listVms())];
  const present = vms.filter(({ status, diskCopy }) => [status?.nodeId, diskCopy?.nodeId].includes(machine.id));
  const isOfVm = (text: string): boolean => present.some(({ id }) => text.includes(id));

  const pids = all.filter(({ commandLine }) => !isOfVm(commandLine)).map(({ pid }) => pid);
  const paths = allPaths.filter((path) => !isOfVm(path));
  const store = /^blixard_raft_storage_usage_bytes\{.*"in_use".*\} (\S+)/m.exec(await machine.scrape());
  return {
    "MiB of the daemon": await readMemoryMib(node.daemonPid),
    "MiB of other programs": await sum(
      pids.filter((pid) => pid !== node.daemonPid),
      readMemoryMib,
    ),
    descriptors: await sum(pids, async (pid) => (await readdir(`/proc/${pid}/fd`)).length),
    processes: pids.length,
    "KiB of records": store === null ? 0 : await readRecordsKib(machine),
    "KiB in the store": Number(store?.[1] ?? 0) / 1024,
    "MiB on the disk": await sum(paths, async (path) => (await lstat(join(node.dataDirectory, path))).blocks / 2048),
  };
}

/** Without the requests, which the store remembers for a week. */
async function readRecordsKib({ node }: ClusterMachine): Promise<number> {
  return (await readRecords(node, STORE_PREFIX))
    .filter(({ key }) => !key.startsWith(kindPrefix("operations")))
    .reduce((total, { key, value }) => total + (key.length + value.length) / 1024, 0);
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
