/** A VM with two copies of its disks keeps the folders of its image's `VOLUME`, and has its mounted files on every node. */
import assert from "node:assert/strict";
import { hash, randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { ContainerVm, importShellImage } from "#test/support/container-vm.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { withCluster } from "./support/test-cluster.ts";

const SCRIPT = "cat /version >>/state/starts; sync; exec sleep 1000000";

test("the data of a VOLUME and a mounted file outlast a new image and then a failover", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    let caller = cluster.machine(1);
    const run = (line: string) => caller.node.json(line.split(" "));
    const getVm = () =>
      caller
        .client(VmService)
        .getVm({ vm: "db" })
        .then(
          ({ vm }) => vm,
          () => undefined,
        );
    const untilCopied = () =>
      waitFor("it runs with both copies", async () => {
        const vm = await getVm();
        return vm?.status?.state === VmState.RUNNING && vm.diskCopy?.state === "complete" && vm;
      });
    const [path, content] = [join(caller.node.directory, "seed"), randomBytes(2 * 2 ** 20)];
    await writeFile(path, content);

    await importShellImage(caller.node, "db", { version: "1", script: SCRIPT });
    await run(`vm create db --image db --memory 128MiB --disk-copies 2 --mount ${path}:/seed:ro --wait`);
    await untilCopied();
    await importShellImage(caller.node, "db", { version: "2", script: SCRIPT });
    await run("vm update db --image db");
    await run("vm restart db --wait");

    const { status, diskCopy } = await untilCopied();
    const lost = cluster.machineOf(status?.nodeId ?? "");
    await lost.crash();
    caller = cluster.others(lost)[0] ?? assert.fail("the cluster has other nodes");
    await waitFor("the failover", async () => {
      const now = (await getVm())?.status;
      return now?.state === VmState.RUNNING && now.nodeId === diskCopy?.nodeId;
    });
    const facts = await new ContainerVm(caller.node, "db").shell("cat /state/starts; md5sum </seed");
    assert.equal(facts, `1\n2\n2\n${hash("md5", content)}  -\n`);
  }));
