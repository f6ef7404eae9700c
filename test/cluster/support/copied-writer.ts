/** The VM `db` has two copies, and writes numbers to its disk all the time. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { readSerialTail } from "#guardian/serial-log.ts";
import type { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { hypervisorsOf } from "./hypervisors.ts";
import type { ClusterMachine, TestCluster } from "./test-cluster.ts";

/** It continues from the number on its disk, and prints each one when the write is confirmed. */
const WRITER = [
  "i=$(head -c 8 /dev/sda | tr -dc 0-9); i=${i:-0}; echo found=$i.",
  "while sleep 0.2; do i=$((i+1)); printf %8d $i | dd of=/dev/sda conv=fsync 2>/dev/null; echo at=$i.; done",
].join("; ");

/** The guest of `db`, at a moment at which its copy is complete. */
export interface Guest {
  readonly vm: Vm;
  readonly own: ClusterMachine;
  readonly keeper: ClusterMachine;
  readonly third: ClusterMachine;
  readonly pid: number;
}

export async function createWriter(node: TestNode): Promise<void> {
  const settings =
    "--image demo --memory 128MiB --network user --disk name=data,size=16MiB,persistent --disk-copies 2 --wait";
  await node.json(["vm", "create", "db", ...settings.split(" "), "--ready-command", `(${WRITER}) >/dev/console &`]);
}

export async function findGuest(cluster: TestCluster): Promise<Guest> {
  const isCopied = ({ status, diskCopy }: Vm): boolean =>
    status?.state === VmState.RUNNING && diskCopy?.state === "complete";
  const vm = await cluster.machine(1).waitForVm("db to run with a copy", isCopied);
  const [own, keeper] = [cluster.machineOf(vm.status?.nodeId ?? ""), cluster.machineOf(vm.diskCopy?.nodeId ?? "")];
  const third = cluster.others(own).find((machine) => machine !== keeper) ?? assert.fail("there are three nodes");
  const [pid = assert.fail("the guest has no hypervisor")] = await hypervisorsOf(vm.id);
  return { vm, own, keeper, third, pid };
}

/** It reads the serial log itself, because no daemon may be running. */
export async function readLastWrite({ vm, own }: Guest): Promise<number> {
  const tail = await readSerialTail(own.pathOf(join(own.node.dataDirectory, "vms", vm.id)));
  return Number([...tail.matchAll(/at=(\d+)\./g)].at(-1)?.[1] ?? 0);
}

export async function awaitWrites(guest: Guest, count: number, check = (): void => {}): Promise<void> {
  const wanted = (await readLastWrite(guest)) + count;
  await waitFor(`write ${wanted}`, async () => (check(), (await readLastWrite(guest)) >= wanted));
}

/** Call this when the node of the copy has taken over from this guest. @param lastRead for a log that is unreadable now */
export async function expectAllWrites(guest: Guest, lastRead = 0): Promise<void> {
  const { vm, keeper } = guest;
  const confirmed = Math.max(lastRead, await readLastWrite(guest).catch(() => 0));
  assert.ok(confirmed > 0, "no write of the old guest is known");
  const { stdout } = await keeper.node.cli(["vm", "logs", vm.name]);
  const found = Number([...stdout.matchAll(/found=(\d+)\./g)].at(-1)?.[1]);
  assert.ok(found >= confirmed, `write ${confirmed} was confirmed, and the new guest has found ${found}`);
}
