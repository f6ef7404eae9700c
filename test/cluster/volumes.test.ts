/** Volumes in real guests on three nodes: attached while the guest runs, and then through everything that moves a guest. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type TestCluster, withCluster } from "./support/test-cluster.ts";

const RAW = "/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_raw";

async function setUp(cluster: TestCluster) {
  let caller = cluster.machine(1);
  const cli = (line: string, ...more: readonly string[]) => caller.node.cli([...line.split(" "), ...more]);
  async function run(line: string, ...more: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await cli(line, ...more);
    assert.equal(exitCode, 0, `${line}: ${stderr}`);
    return stdout;
  }
  const inGuest = (script: string) =>
    run("vm exec app --user root -- sh -c", `echo 3 >/proc/sys/vm/drop_caches; ${script}`);
  const create = (more: string) => run(`vm create app --image app --memory 128MiB --ready-command true --wait ${more}`);
  const statusOf = async (name: string) => (await caller.client(VolumeService).getVolume({ name })).status;
  for (const image of ["app", "patched"]) {
    await writeContainerImage(caller.node.directory, ["-c", `echo ${image}; trap exit QUIT; tail -f /dev/null & wait`]);
    await run(`image import ${image}`, join(caller.node.directory, "layers"));
  }
  async function crash(machine: typeof caller): Promise<void> {
    await machine.crash();
    caller = cluster.others(machine)[0] ?? assert.fail("the cluster has other nodes");
  }
  const getVm = async () => (await caller.client(VmService).getVm({ vm: "app" })).vm ?? assert.fail();
  return { cli, run, inGuest, create, statusOf, getVm, crash };
}

type Scene = Awaited<ReturnType<typeof setUp>>;

test("volumes in real guests", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const scene = await setUp(cluster);
    await context.test(
      "keep their data through growth, a suspension, a move, a snapshot, a new image and another VM",
      () => keepData(cluster, scene),
    );
    await context.test("come, grow and go while their VM keeps its copy, and fail over with it", () =>
      failOver(cluster, scene),
    );
  }));

async function keepData(cluster: TestCluster, scene: Scene): Promise<void> {
  const { cli, run, inGuest, create, statusOf } = scene;
  await run("volume create data --size 64MiB --copies 2");
  for (const name of ["logs", "raw"]) await run(`volume create ${name} --size 64MiB`);
  const untilProtected = () => waitFor("both copies", async () => (await statusOf("data"))?.hasAllCopies);

  await create("--volume data:/srv/data --volume raw");
  await run("volume attach logs:/srv/data/logs app --wait");
  await inGuest("echo precious >/srv/data/file; echo noted >/srv/data/logs/file; sync");
  // `sync` does not flush a raw device, and the guest is fenced if its daemon needs too long to return.
  await inGuest(`echo foreign | dd of=${RAW} conv=fsync`);
  const first = cluster.machineOf((await statusOf("data"))?.nodeIds[0] ?? "");
  await first.killDaemon();
  await first.start();
  await waitFor("the volume to grow", async () => (await cli("volume update logs --size 256MiB")).exitCode === 0);
  await waitFor("its file system to grow", async () => Number(await inGuest("stat -f -c %b /srv/data/logs")) > 50_000);
  // The guest sees the room before its node has reported the change, and until then the VM cannot be suspended.
  await waitFor("the end of that change", async () => (await statusOf("logs"))?.state === "attached");
  await run("vm snapshot create app before");
  await run("volume detach raw --wait");
  await run("vm suspend app --wait");
  await run("vm resume app --wait");
  await untilProtected();
  await run("vm migrate app --wait");
  assert.equal(await inGuest("cat /srv/data/file /srv/data/logs/file"), "precious\nnoted\n");
  assert.match((await cli("volume detach data --wait")).stderr, /logs at \/srv\/data\/logs is inside \/srv\/data/);
  await run("volume attach data:/srv/data app --wait");

  // It is still on the first node.
  const foreign = await cli("volume attach raw:/raw app --wait");
  assert.match(foreign.stderr, /not an ext4 file system, so it is neither formatted nor mounted/);
  await run("volume detach raw --wait");
  await run("volume attach raw app --wait");
  assert.equal(await inGuest(`head -n 1 ${RAW}`), "foreign\n");

  await inGuest("echo spoiled >/srv/data/file; sync");
  await run("vm update app --image patched");
  await run("vm restart app --wait");
  assert.equal(await inGuest("cat /srv/data/file"), "spoiled\n");
  await untilProtected();
  await run("vm stop app --wait");
  assert.match(await run("vm snapshot restore app before"), /as in before: data, logs, raw\n.*--image app\n/);
  await run("vm delete app --wait");
  await create("--volume data:/data");
  assert.equal(await inGuest("cat /data/file"), "precious\n");
  await run("vm delete app --wait");
}

async function failOver(cluster: TestCluster, scene: Scene): Promise<void> {
  const { run, inGuest, create, statusOf, getVm, crash } = scene;
  for (const name of ["main", "notes", "late"]) await run(`volume create ${name} --size 64MiB --copies 2`);
  await create("--volume main:/data");
  await waitFor("both copies", async () => (await statusOf("main"))?.hasAllCopies);
  const { diskCopy, status: before } = await getVm();
  async function whileProtected(line: string): Promise<void> {
    await run(line);
    assert.deepEqual((await getVm()).diskCopy, diskCopy, line);
  }

  await whileProtected("volume attach notes:/logs app --wait");
  await inGuest("echo first >/logs/file; sync");
  await whileProtected("vm snapshot create app before");
  await whileProtected("volume update notes --size 256MiB");
  await waitFor("its file system to grow", async () => Number(await inGuest("stat -f -c %b /logs")) > 50_000);
  await inGuest("echo second >>/logs/file; sync");
  await whileProtected("volume detach notes --wait");
  await whileProtected("volume attach notes:/logs app --wait");
  await whileProtected("vm update app --disk name=own,size=64MiB,persistent,path=/own");
  await waitFor("the disk", async () => (await getVm()).volumesSettled);
  await whileProtected("vm stop app --wait");
  await whileProtected("volume attach late:/late app --wait");
  await whileProtected("volume update main --size 96MiB");
  await whileProtected("vm start app --wait");
  await inGuest("echo third | tee -a /logs/file /late/file /data/file /own/file; sync");
  assert.deepEqual((await getVm()).diskCopy, diskCopy);
  await run("vm scrub app --wait");

  await crash(cluster.machineOf(before?.nodeId ?? ""));
  await waitFor("the failover", async () => {
    const status = (await getVm().catch(() => undefined))?.status;
    return status?.state === VmState.RUNNING && status.nodeId === diskCopy?.nodeId;
  });
  assert.equal(
    await inGuest("cat /logs/file /late/file /data/file /own/file"),
    "first\nsecond\nthird\nthird\nthird\nthird\n",
  );
  for (const line of ["stop app --wait", "snapshot restore app before", "start app --wait"]) await run(`vm ${line}`);
  assert.equal(await inGuest("cat /logs/file"), "first\n");
}
