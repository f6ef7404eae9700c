/** What happens to the disks of `db`, to volumes, and to backups. */
import { join } from "node:path";
import { open, readFile } from "node:fs/promises";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { diskServerPids } from "#test/support/disk-servers.ts";
import { type SignalScene, type SignalStep, SMALL_DISK_BYTES } from "./signal-scene.ts";

export const diskSteps: readonly SignalStep[] = [createVolume, repairCopy, fillDisk, migrate, backUp, loseCopy];

export const hasCopy = ({ vmWhen }: SignalScene) =>
  vmWhen("db", "to run with a copy", (vm) => vm.status?.state === VmState.RUNNING && vm.diskCopy?.state === "complete");

async function createVolume({ watch, blixard }: SignalScene): Promise<void> {
  await blixard("volume create files --size 16MiB --copies 2");
  await watch.expect(["metric blixard.volume.size", "metric blixard.volume.copy.missing"]);
}

/** The repair keeps the damaged copy as older disks. */
async function repairCopy(scene: SignalScene): Promise<void> {
  const { cluster, watch, blixard, inDb } = scene;
  const { id } = await hasCopy(scene);
  await inDb("echo precious >/data/file; sync");
  const { node } = cluster.machine(1);
  const path = join(node.dataDirectory, "vms", id, "guest", "disk-data.qcow2");
  await using copy = await open(path, "r+");
  await copy.write("PRECIOUS", (await readFile(path)).indexOf("precious"));
  await copy.sync();
  await blixard("vm scrub db");
  await watch.expect([
    "event blixard.vm.disk_copy_complete",
    "event blixard.vm.disk_copy_scrubbed",
    "metric blixard.vm.disk.copy.differing",
  ]);
  await blixard("vm scrub db --repair --wait");
  await watch.expect(["metric blixard.vm.older_disks"]);
}

/** It halts a VM with one copy, because `db` would be taken over before a metric could show that. */
async function fillDisk(scene: SignalScene): Promise<void> {
  const { cluster, watch, blixard } = scene;
  const settings = "--image demo --memory 128MiB --disk name=data,size=16MiB,persistent --constraint machine=node-2";
  await blixard(`vm create single ${settings} --wait`);
  cluster.machine(2).node.watch.expectError(/the host cannot write disk data of VM/);
  const ballast = join(cluster.machine(2).node.dataDirectory, "vms", "ballast");
  await cluster.network.run(2, "sh", "-c", `head -c ${SMALL_DISK_BYTES} /dev/zero >${ballast} || true`);
  async function makeRoom(): Promise<void> {
    await watch.expect(["metric blixard.vm.disk.faults", "event blixard.vm.disk_fault"]);
    await cluster.network.run(2, "rm", ballast);
  }
  const write = "vm exec single -- dd if=/dev/urandom of=/dev/sda bs=1M count=4 conv=fsync";
  await Promise.all([cluster.machine(1).node.cli(write.split(" ")), makeRoom()]);
  await watch.expect(["span vm.await_disk"]);
  await blixard("vm delete single --force --purge --wait");
  // It may have written meanwhile, and later steps expect it on its first node.
  if ((await hasCopy(scene)).status?.nodeId !== "node-2") await blixard("vm migrate db --to node-2 --wait");
}

/** A move to the node of its copy would send no disks. */
async function migrate(scene: SignalScene): Promise<void> {
  await hasCopy(scene);
  await scene.blixard("node uncordon node-3");
  await scene.blixard("vm migrate db --to node-3 --wait");
  await scene.watch.expect([
    "span vm.migrate",
    "span vm.migrate.disks",
    "span vm.migrate.memory",
    "span vm.migrate.pause",
    "span vm.receive",
    "metric blixard.vm.migration.pause",
  ]);
}

async function backUp({ watch, blixard }: SignalScene): Promise<void> {
  await blixard("backup create db --target nas --wait");
  await watch.expect([
    "span backup.admit",
    "span backup.schedule",
    "span backup.job",
    "span backup.transfer",
    "span backup.hold",
    "span backup.progress",
    "event blixard.backup.ended",
    "metric blixard.backup.age",
    "metric blixard.backup.overdue",
    "metric blixard.backup.future",
    "metric blixard.backup.policy.paused",
    "metric blixard.backup.failed",
    "metric blixard.backup.target.up",
    "metric blixard.backup.job.duration",
  ]);
  await blixard("backup policy delete often");
}

/** A write waits for a copy whose server hangs, until the node gives the copy up. */
async function loseCopy(scene: SignalScene): Promise<void> {
  const { diskCopy } = await hasCopy(scene);
  const findServers = () => diskServerPids(scene.cluster.machineOf(diskCopy?.nodeId ?? "").node.dataDirectory);
  for (const pid of await findServers()) process.kill(pid, "SIGSTOP");
  await scene.inDb("date >/data/file; sync");
  await scene.watch.expect(["span vm.copy", "event blixard.vm.disk_copy_ended"]);
  for (const pid of await findServers()) process.kill(pid, "SIGCONT");
}
