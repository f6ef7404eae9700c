/** The life of a guest with KVM, under the package's units. The tests follow each other with one VM. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { useHost } from "./support/scenario.ts";

const host = useHost();
/** In the guest's memory, so it shows that the guest has continued. */
const readNote = (vm: string): Promise<string> => host.exec(vm, "cat /tmp/note");

test("a guest boots on a microvm with KVM, without any rights, and runs commands", async () => {
  await host.createVm("web", "--disk", "name=data,size=16MiB,persistent");
  const { accelerator, machine, warnings } = await host.statusOf("web");
  assert.deepEqual([accelerator, machine?.machineType, warnings], ["kvm", "microvm", []]);
  const seen = await host.exec(
    "web",
    "echo remembered >/tmp/note; cat /sys/devices/system/clocksource/*/available_clocksource /proc/cpuinfo; ls /sys/class/rtc",
  );
  assert.match(seen, /kvm-clock/);
  assert.match(seen, /rtc0/, "without this clock, each boot waits for it");
  assert.doesNotMatch(seen, /^flags.* (svm|vmx)\b/m, "a guest that runs guests could not be saved");
  const qemu = await host.run(`cd /proc/${await host.pidOf("web")}; cat status cgroup`);
  assert.match(qemu, /^CapEff:\t0+$/m);
  assert.doesNotMatch(qemu, /^Uid:\t0\t/m);
  assert.match(qemu, /blixard-guardian\.service/);
});

test("a restart of the node and an upgrade of the package do not touch the guest", async () => {
  const guest = await host.pidOf("web");
  const pidOf = (unit: string): Promise<string> => host.run(`systemctl show --value --property=MainPID ${unit}`);
  const guardian = await pidOf("blixard-guardian");
  for (const restart of [() => host.run("systemctl restart blixard"), () => host.installPackage()]) {
    const daemon = await pidOf("blixard");
    await restart();
    await host.waitForKvm();
    assert.notEqual(await pidOf("blixard"), daemon);
    assert.deepEqual([await pidOf("blixard-guardian"), await host.pidOf("web")], [guardian, guest]);
  }
  const { state, restarts } = await host.statusOf("web");
  assert.deepEqual([state, restarts, await readNote("web")], ["VM_STATE_RUNNING", 0, "remembered"]);
});

test("a suspended guest continues with its memory", async () => {
  await host.blixard("vm", "suspend", "web", "--wait");
  await assert.rejects(host.pidOf("web"));
  await host.blixard("vm", "resume", "web", "--wait");
  assert.equal(await readNote("web"), "remembered");
});

test("a snapshot of a running guest brings its disk back", async () => {
  const write = (text: string): Promise<string> => host.exec("web", `echo ${text} | dd of=/dev/sda conv=fsync`);
  await write("first");
  await host.blixard("vm", "snapshot", "create", "web", "good");
  await write("later");
  await host.blixard("vm", "stop", "web", "--wait");
  await host.blixard("vm", "snapshot", "restore", "web", "good");
  await host.blixard("vm", "start", "web", "--wait");
  assert.equal(await host.exec("web", "head -c 5 /dev/sda"), "first");
  await host.blixard("vm", "delete", "web", "--force", "--wait");
});

test("a VM from a template continues with the template's memory, under its own name", async (context) => {
  context.after(async () => {
    await host.tryBlixard("vm", "delete", "clone", "--force", "--wait");
    await host.tryBlixard("template", "delete", "warm");
  });
  const prepare = ["--image", "demo", "--memory", "128MiB", "--after", "echo prepared >/tmp/note"];
  await host.blixard("template", "create", "warm", ...prepare);
  await host.blixard("vm", "create", "clone", "--template", "warm", "--wait");
  assert.equal(await host.exec("clone", "cat /tmp/note; hostname"), "prepared\nclone");
});

test("a guest with egress looks up names, with AppArmor and systemd-resolved on the host", async (context) => {
  // Only the host's resolver knows this name.
  await host.run("echo '203.0.113.7 only.example' >>/etc/hosts; test -L /etc/resolv.conf; aa-enabled");
  context.after(() => host.run("sed -i /only.example/d /etc/hosts"));
  await host.createVm("out", "--egress");
  assert.match(await host.exec("out", "nslookup -type=a only.example"), /203\.0\.113\.7/);
  assert.deepEqual((await host.statusOf("out")).warnings, []);
});
