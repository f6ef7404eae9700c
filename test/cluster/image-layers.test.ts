/** Real guests on layer files: their disks grow, have copies, move, and come back from snapshots and backups. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { aLayer, archiveOfApp } from "#test/support/app-image.ts";
import { newTargetFolder } from "#test/support/backup-root.ts";
import { DEADLINE_MS } from "#test/support/wait-for.ts";
import { withCluster } from "./support/test-cluster.ts";

const layers = [aLayer("usr", 2 ** 23, 100), aLayer("opt", 2 ** 22, 10)];
/** It reads from the disk, and not from the guest's cache. */
const READ = "sync; echo 3 >/proc/sys/vm/drop_caches; cat /version /own; cat /usr/*/* /opt/*/* | md5sum";

test("a VM with a container image keeps its files through all that can happen to its disk", (context) =>
  withCluster(context, { nodes: 2, driver: "qemu" }, async (cluster) => {
    const machine = cluster.machine(1);
    async function run(line: string, ...more: readonly string[]): Promise<string> {
      const { exitCode, stdout, stderr } = await machine.node.cli([...line.split(" "), ...more], {
        timeoutMs: DEADLINE_MS,
      });
      assert.equal(exitCode, 0, `${line}: ${stderr}`);
      return stdout;
    }
    const inGuest = (vm: string, script: string) => run(`vm exec ${vm} -- sh -ec`, script);
    async function importVersion(version: string): Promise<void> {
      await writeFile(join(machine.node.directory, "app.tar"), archiveOfApp(layers, version));
      await run("image import app", join(machine.node.directory, "app.tar"));
    }

    await importVersion("1");
    await run("vm create db --image app --disk-size 10GiB --wait");
    assert.ok(
      Number(await inGuest("db", "echo own >/own; stat -f -c %b /")) * 4096 > 9 * 2 ** 30,
      "the file system has grown",
    );
    const files = await inGuest("db", READ);
    // The other node needs the version that the VM has.
    await importVersion("2");
    await run("vm migrate db --wait");
    assert.equal(await inGuest("db", READ), files);
    await run("vm snapshot create db before");
    await inGuest("db", "rm -r /usr /own; sync");
    await run("vm stop db --wait");
    await run("vm snapshot restore db before");
    await run(`backup target create nas ${newTargetFolder()} --no-encryption`);
    await run("backup create db --target nas --wait");
    await run("vm delete db --purge --wait --yes");
    await run("image delete app");
    await run("backup restore db --wait");
    assert.equal(await inGuest("db", READ), files);

    await importVersion("2");
    await run("template create warm --image app");
    await run("vm create clone --template warm --wait");
    assert.equal(await inGuest("clone", `echo own >/own; ${READ}`), files.replace("1", "2"));
  }));
