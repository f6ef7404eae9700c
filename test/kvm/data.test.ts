/** Volumes, backups and a guest's telemetry, with KVM and under the sandbox of the package's units. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "#test/support/wait-for.ts";
import { useHost } from "./support/scenario.ts";

const host = useHost();

test("a microvm gets a volume while it runs, and sees it grow", async () => {
  await host.createVm("db", "--publish", "8080:80");
  await host.blixard("volume", "create", "data", "--size", "16MiB");
  await host.blixard("volume", "attach", "data", "db", "--wait");
  await host.blixard("volume", "update", "data", "--size", "32MiB");
  const sectors = () => host.exec("db", "cat /sys/block/sda/size || true");
  await waitFor("the larger disk", async () => Number(await sectors()) * 512 === 32 * 2 ** 20);
  await host.exec("db", "echo order-1 | dd of=/dev/sda conv=fsync");
});

test("the application's request is in the trace of its VM, and the node knows what the VM uses", async () => {
  await host.exec("db", "wget -qO /dev/null http://localhost/");
  await waitFor("the request's span", async () => /GET \/ +demo/.test(await host.blixard("vm", "trace", "db")));
  await waitFor("the VM's usage", async () => /^db .*\d MiB/m.test(await host.blixard("vm", "top")));
});

test("a backup to a folder in /mnt outlives a restart of the node, and is restored and exported", async (context) => {
  context.after(async () => {
    await host.tryBlixard("vm", "delete", "db", "db-2", "--force", "--purge", "--wait");
    for (const volume of ["data", "data-2"]) await host.tryBlixard("volume", "delete", volume, "--purge");
    await host.tryBlixard("backup", "target", "delete", "offsite");
    await host.run("rm -rf /mnt/backups /var/tmp/backup.key /var/tmp/db.qcow2");
  });
  await host.run(`blixard backup key create /var/tmp/backup.key
    blixard backup target create offsite /mnt/backups --key-file /var/tmp/backup.key`);
  await host.blixard("backup", "create", "db", "--target", "offsite", "--wait");
  await host.run("systemctl restart blixard");
  await host.waitForKvm();
  await host.blixard("backup", "restore", "db", "--target", "offsite", "--as", "db-2", "--wait");
  assert.equal(await host.exec("db-2", "head -c 7 /dev/sda"), "order-1");
  await host.run(
    "blixard vm export db /var/tmp/db.qcow2; qemu-img check /var/tmp/db.qcow2; grep -q order-1 /var/tmp/db.qcow2",
  );
});
