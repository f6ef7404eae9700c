/** Plain folders stand in for the kernel's hierarchy. test/kvm/limits.test.ts shows what the kernel then does. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test, type TestContext } from "node:test";
import { openControlGroups } from "./control-groups.ts";

const GUEST = { vmId: "vm", instanceId: "run" };
const LIMITS = { memoryBytes: 2 ** 28, cpuWeight: 200, cpuLimit: 0.5, reservedMemoryBytes: 2 ** 28 };

/** The guardian is process 42 in the group /unit. */
async function open(context: TestContext, files: Readonly<Record<string, string>>) {
  const root = mkdtempSync(join(tmpdir(), "blixard-groups-"));
  context.after(() => rmSync(root, { recursive: true }));
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), `${text}\n`);
  }
  const groups = await openControlGroups({ root, membership: "1:name=systemd:/other\n0::/unit\n", pid: 42 });
  return { root, groups, read: (path: string): string => readFileSync(join(root, path), "utf8") };
}

const top = { "cgroup.controllers": "cpuset cpu io memory pids", "cgroup.procs": "1" };
const unit = { "unit/cgroup.controllers": "cpu memory", "unit/cgroup.type": "domain", "unit/cgroup.procs": "42" };

test("a guardian with a group of its own keeps its guests below it, and wins against them", async (context) => {
  const { root, groups, read } = await open(context, { ...top, ...unit, "unit/memory.max": String(2 ** 30) });
  assert.deepEqual(groups.support, { controllers: ["cpu", "memory"], reason: "" });
  const group = await groups.create(GUEST, LIMITS);
  await group?.add(43);
  const own = (file: string): string => read(`unit/blixard-guests/vm.run/${file}`);
  assert.deepEqual(["cgroup.procs", "memory.max", "cpu.weight", "cpu.max"].map(own), [
    "43",
    "268435456",
    "200",
    "50000 100000",
  ]);
  assert.equal(read("unit/blixard-node/cgroup.procs"), "42");
  assert.equal(read("unit/blixard-guests/cpu.weight"), "20");
  assert.equal(read("unit/blixard-guests/memory.max"), String(2 ** 30 - 2 ** 28));
  assert.ok(!existsSync(join(root, "blixard-guests")));
  await group?.setLimits({ ...LIMITS, cpuLimit: undefined, memoryBytes: 2 ** 29 });
  assert.equal(own("cpu.max"), "max 100000");
  assert.equal(own("memory.max"), String(2 ** 29), "a guest that gets a disk needs more memory");
});

test("a change of one guest's limits does not bring back the memory reserve of its start", async (context) => {
  const { groups, read } = await open(context, { ...top, ...unit, "unit/memory.max": String(2 ** 30) });
  const older = await groups.create(GUEST, LIMITS);
  await groups.create({ vmId: "newer", instanceId: "run" }, { ...LIMITS, reservedMemoryBytes: 2 ** 20 });
  await older?.setLimits({ ...LIMITS, cpuLimit: 1 });
  assert.equal(read("unit/blixard-guests/memory.max"), String(2 ** 30 - 2 ** 20));
});

test("a guardian that shares its group uses the top of the hierarchy, and moves no process of the host", async (context) => {
  const { root, read } = await open(context, { ...top, ...unit, "unit/cgroup.procs": "7\n42" });
  assert.equal(read("blixard-guests/cgroup.subtree_control"), "+cpu +memory");
  assert.ok(!existsSync(join(root, "blixard-node")) && !existsSync(join(root, "unit", "blixard-guests")));
});

test("a guest that was killed for its own limit is told apart from one on a host without memory", async (context) => {
  const { root, groups } = await open(context, { ...top, ...unit });
  const group = await groups.create(GUEST, LIMITS);
  const cases = [
    ["oom 0\noom_kill 0", undefined],
    ["oom 2\noom_kill 1", "own_limit"],
    ["oom 0\noom_kill 1", "host"],
  ] as const;
  for (const [events, kill] of cases) {
    writeFileSync(join(root, "unit/blixard-guests/vm.run/memory.events"), `max 9\n${events}\noom_group_kill 0\n`);
    assert.equal(await group?.readMemoryKill(), kill);
  }
});

test("guests start without the limits that the host lacks, and the guardian says why", async (context) => {
  const old = await open(context, { "memory/tasks": "1" });
  assert.deepEqual(old.groups.support, { controllers: [], reason: "the host does not use cgroup v2" });
  assert.equal(await old.groups.create(GUEST, LIMITS), undefined);

  const partial = await open(context, { ...top, ...unit, "unit/cgroup.controllers": "memory pids" });
  assert.match(partial.groups.support.reason, /unit has no cpu controller/);
  await partial.groups.create(GUEST, LIMITS);
  assert.ok(!existsSync(join(partial.root, "unit/blixard-guests/vm.run/cpu.max")));

  const refused = await open(context, { ...top, "blixard-guests": "a file is in the way" });
  assert.match(refused.groups.support.reason, /may not create control groups/);
});
