/** A host ends in each way that hosts do. After every boot, its guests run with KVM again. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "#test/support/wait-for.ts";
import type { VmStatusJson } from "./support/host.ts";
import { useHost } from "./support/scenario.ts";

const host = useHost();

/** Until the node has reported, the status is still that of the earlier boot. */
function waitForNextRun(before: VmStatusJson): Promise<VmStatusJson> {
  return waitFor("the guest to run again", async () => {
    const status = await host.statusOf("db");
    return status.state === "VM_STATE_RUNNING" && status.startTime !== before.startTime && status;
  });
}

test("a clean shutdown of the host shuts its guests down, also paused ones, and does not count as their failure", async () => {
  await host.createVm("db", "--disk", "name=data,size=16MiB,persistent");
  await host.createVm("idle");
  await host.blixard("vm", "pause", "idle", "--wait");
  const before = await host.statusOf("db");
  await host.shutDown();
  await host.boot();
  const { accelerator, restarts, lastExit } = await waitForNextRun(before);
  assert.deepEqual([accelerator, restarts, lastExit?.cause], ["kvm", 0, "host_shutdown"]);
  for (const name of ["db", "idle"]) assert.match(await host.blixard("vm", "logs", name), /reboot: Power down/, name);
  await host.blixard("vm", "delete", "idle", "--force", "--wait");
  const journal = await host.run("journalctl --boot=-1 --unit=blixard --unit=blixard-guardian");
  assert.doesNotMatch(journal, /Killing process|Failed with result/);
});

test("after a power failure, a guest starts again with what it had flushed", async () => {
  const before = await host.statusOf("db");
  await host.exec("db", "echo flushed | dd of=/dev/sda conv=fsync");
  await host.cutPower();
  await host.boot();
  assert.equal((await waitForNextRun(before)).accelerator, "kvm");
  assert.equal(await host.exec("db", "head -c 7 /dev/sda"), "flushed");
});

test("a suspended guest continues after a boot in which KVM appears later than the node", async () => {
  await host.exec("db", "echo remembered >/tmp/note");
  await host.blixard("vm", "suspend", "db", "--wait");
  const module = await host.run("ls /sys/module/kvm/holders | grep -E '^kvm_(amd|intel)$'");
  await host.shutDown();
  await host.boot(`modprobe.blacklist=${module}`);
  try {
    await host.run("test ! -e /dev/kvm; systemctl is-active blixard blixard-guardian");
    assert.equal((await host.node())?.accelerator, "tcg");
  } finally {
    await host.run(`modprobe ${module}`);
  }
  await host.waitForKvm();
  await host.blixard("vm", "resume", "db", "--wait");
  assert.equal(await host.exec("db", "cat /tmp/note"), "remembered");
});
