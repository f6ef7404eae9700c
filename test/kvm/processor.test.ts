/** Which processor guests get from a real KVM, and that they keep it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { useHost } from "./support/scenario.ts";

const host = useHost();

test("a guest with its host's processor cannot run guests of its own, and continues after a suspension", async () => {
  await host.createVm("whole", "--cpu", "host");
  const flags = await host.exec("whole", "echo remembered >/tmp/note; grep ^flags /proc/cpuinfo");
  assert.doesNotMatch(flags, / (?:svm|vmx) /);
  await host.blixard("vm", "suspend", "whole", "--wait");
  await host.blixard("vm", "resume", "whole", "--wait");
  assert.equal(await host.exec("whole", "cat /tmp/note; grep ^flags /proc/cpuinfo"), `remembered\n${flags}`);
});

test("a guest gets the model that its user names, without the features that the node would add", async () => {
  await host.createVm("named", "--cpu", "qemu64,+popcnt");
  const flags = await host.exec("named", "grep ^flags /proc/cpuinfo");
  assert.deepEqual([flags.includes(" popcnt "), flags.includes(" sse4_2 ")], [true, false]);
  assert.equal((await host.statusOf("named")).machine?.cpu, "qemu64-v1,+popcnt");
});

test("a guest that names no model has at least x86-64-v2, although its host lacks features of all recent models", async () => {
  await host.createVm("usual");
  assert.match(await host.exec("usual", "grep ^flags /proc/cpuinfo"), / sse4_2 /);
});
