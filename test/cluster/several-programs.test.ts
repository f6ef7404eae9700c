/** A web server and a worker from another image share one volume with two copies, through all that moves their VM. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { KEY_TEXT } from "#test/support/archive-scene.ts";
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

test("a web server and its worker go on with their uploads after a move, a failover and a restore", (context) =>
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
      "worker --image jobs",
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
  }));
