/** A web server and a worker from another image share one volume with two copies, through all that moves their VM. */
import assert from "node:assert/strict";
import { stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { hasEnded } from "#kinds/declared/backup/backup-records.ts";
import { filesIn, KEY_TEXT } from "#test/support/archive-scene.ts";
import { newTargetFolder } from "#test/support/backup-root.ts";
import { ContainerVm, importShellImage } from "#test/support/container-vm.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { withCluster } from "./support/test-cluster.ts";

const WEB = "httpd -f -p 80 -h /uploads";
/** It answers each upload with a file in upper case, which appears when it is on the disk. */
const WORKER = `cd /uploads; while :; do
  for file in *.in; do [ ! -e "$file" ] || { tr a-z A-Z <"$file" >new; sync; mv new "\${file%.in}.out"; rm "$file"; sync; touch done; }; done
  sleep 1
done`;

test("a web server and its worker go on with their uploads after a move, a failover, a fill and a restore", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    let caller = cluster.machine(1);
    const run = (line: string, ...more: readonly string[]) => caller.node.json([...line.split(" "), ...more]);
    const shell = (script: string, program = "main") =>
      new ContainerVm(caller.node, "shop").shell(script, "--program", program);
    const getVm = async () => (await caller.client(VmService).getVm({ vm: "shop" })).vm ?? assert.fail();
    const untilCopied = () =>
      waitFor(
        "both copies",
        async () => (await caller.client(VolumeService).getVolume({ name: "uploads" })).status?.hasAllCopies,
      );
    const upload = (name: string) =>
      shell(`cd /uploads; rm -f done; echo ${name} >part; mv part ${name}.in; until [ -e done ]; do sleep 1; done`);
    const download = (...names: readonly string[]) =>
      shell(`for name in ${names.join(" ")}; do wget -q -O - http://127.0.0.1/$name.out; done`);

    await importShellImage(caller.node, "web", { version: "web", script: WEB });
    await importShellImage(caller.node, "jobs", { version: "jobs", script: WORKER });
    await run("volume create uploads --size 64MiB --copies 2");
    await run(
      "vm create shop --image web --memory 128MiB --volume uploads:/uploads --wait --program",
      "worker --image jobs --volume uploads",
    );
    await untilCopied();
    await shell("echo own >/note; sync", "worker");
    await upload("first");

    await run("vm migrate shop --wait");
    await untilCopied();
    await upload("second");

    const { diskCopy, status } = await getVm();
    const lost = cluster.machineOf(status?.nodeId ?? "");
    await lost.crash();
    caller = cluster.others(lost)[0] ?? assert.fail("the cluster has other nodes");
    await waitFor("the failover", async () => {
      const now = (await getVm().catch(() => undefined))?.status;
      return now?.state === VmState.RUNNING && now.nodeId === diskCopy?.nodeId;
    });
    await upload("third");
    assert.equal(await download("first", "second", "third"), "FIRST\nSECOND\nTHIRD\n");
    assert.equal(await shell("cat /version /note", "worker"), "jobs\nown\n");

    // The backup has both images.
    const key = join(caller.node.directory, "key");
    await writeFile(key, KEY_TEXT);
    await run(`backup target create nas ${newTargetFolder()} --key-file ${key}`);
    const { backupId } = await caller.node.json<{ backupId: string }>(["backup", "create", "shop", "--wait"]);
    await upload("ruined");
    await run("volume fill uploads");
    await upload("fourth");
    assert.equal(await shell("cd /uploads; cat *.out", "worker"), "FIRST\nFOURTH\nSECOND\nTHIRD\n");

    await run("vm update shop --remove-program worker");
    await run("vm restart shop --wait");
    await waitFor("the image is free", async () => (await caller.node.cli(["image", "delete", "jobs"])).exitCode === 0);
    await run(`backup restore ${backupId} --as again --wait`);
    const again = new ContainerVm(caller.node, "again");
    await waitFor("it runs", async () => (await again.status()).state === "VM_STATE_RUNNING");
    assert.equal(
      await again.shell("cat /version /note /uploads/third.out", "--program", "worker"),
      "jobs\nown\nTHIRD\n",
    );

    // A policy backs up one volume from the disks of its running VM, and another one that is detached.
    await again.shell("echo last >/uploads/note; sync");
    await run("vm delete again --force --wait");
    await shell("sync");
    for (const name of ["uploads", "uploads-2"]) await run(`volume update ${name} --label keep=yes`);
    const folder = newTargetFolder();
    await run(`backup target create volumes ${folder} --key-file ${key}`);
    await run("backup policy create often --select keep=yes --target volumes --schedule", "@every 1m");
    const api = caller.client(BackupService);
    const listed = async () => (await api.listBackups({ target: "volumes" })).backups;
    await waitFor("both backups", async () => new Set((await listed()).map(({ vm }) => vm)).size === 2);
    await run("backup policy pause often");
    await waitFor("the end of its jobs", async () => (await api.listBackupJobs({})).jobs.every(hasEnded));

    // The data rots, and the next run repairs what has not changed. The lists of chunks are the smallest objects.
    const paths = await filesIn(join(folder, "chunks"));
    const sizes = await Array.fromAsync(paths, async (path) => ({ path, size: (await stat(path)).size }));
    const smallest = Math.min(...sizes.map(({ size }) => size));
    for (const { path, size } of sizes) if (size > smallest) await writeFile(path, "rot", { flag: "r+" });
    const newestOf = (name: string) => api.getBackup({ backup: { name } });
    const [attached, detached] = await Array.fromAsync(["uploads", "uploads-2"], async (name) => {
      assert.match((await caller.node.cli(["backup", "verify", name, "--wait"])).stderr, /the backup is damaged/);
      return (await newestOf(name)).id;
    });
    await run("backup policy resume often");
    // Each freeze changes the superblock of a mounted volume, so only the detached one heals its earlier backup.
    await waitFor("the repair", async () => (await newestOf(detached ?? "")).dataCheck?.failure === "");
    await waitFor("a new backup", async () => (await listed()).findLast(({ vm }) => vm === "uploads")?.id !== attached);
    await run("backup policy pause often");
    await run("backup restore uploads --as attached --wait");
    await run(`backup restore ${detached} --as detached --wait`);
    await run("vm create reader --image web --memory 128MiB --volume attached:/uploads --volume detached:/d --wait");
    const reader = new ContainerVm(caller.node, "reader");
    assert.equal(await reader.shell("cat /uploads/fourth.out /d/note"), "FOURTH\nlast\n");
  }));
