/** A volume with two copies, with KVM and under the sandbox of the package's units. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "#test/support/wait-for.ts";
import { useCluster } from "../support/scenario.ts";

const [first, second] = useCluster();

interface VmJson {
  readonly diskCopy?: { readonly nodeId: string; readonly state: string; readonly time: string };
}

function completeCopy() {
  return waitFor("a complete copy", async () => {
    const { diskCopy } = (await first.json<{ vm: VmJson }>("vm", "get", "db")).vm;
    return diskCopy?.state === "complete" && diskCopy;
  });
}

test("a copy stays complete while systemd restarts the daemons, and its node takes the guest over", async (context) => {
  context.after(async () => {
    await first.tryBlixard("vm", "delete", "db", "--force", "--purge", "--wait");
    await first.tryBlixard("volume", "delete", "data", "--purge");
  });
  await first.blixard("volume", "create", "data", "--size", "16MiB", "--copies", "2");
  await first.createVm("db", "--volume", "data");
  const copy = await completeCopy();
  for (const [index, host] of [first, second].entries()) {
    await host.run("systemctl restart blixard");
    await host.waitForKvm();
    await first.exec("db", `echo order-${index} | dd of=/dev/sda bs=8 seek=${index} conv=fsync`);
  }
  assert.deepEqual(await completeCopy(), copy);

  await first.blixard("vm", "migrate", "db", "--to", copy.nodeId, "--wait");
  assert.equal(await first.exec("db", "dd if=/dev/sda iflag=direct bs=4096 count=1 | head -n 2"), "order-0\norder-1");
  assert.notEqual((await completeCopy()).nodeId, copy.nodeId);
});
