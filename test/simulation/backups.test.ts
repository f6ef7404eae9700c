/** Simulates backups, policies and restores on three nodes, while daemons die, leaders change and VMs move. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { type BackupJob, BackupJobState, BackupReferenceSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import { backupAge, backupFailed, backupOverdue } from "#gen/telemetry/metrics.ts";
import { backupEntries, summarizeBackups } from "#control/backup/explain-backups.ts";
import { backupPolicyKind } from "#kinds/backup-policy.ts";
import { volumeKind } from "#kinds/volume.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import { backupsText } from "#view/backup-texts.ts";
import { MINUTE_MS, requestsOf, sizeBytes, startBackups, withData } from "./support/backup-scene.ts";
import { type SimulatedTarget, TRANSFER_SECONDS } from "./support/simulated-backups.ts";

function backupsOf({ backups }: SimulatedTarget, vmName: string) {
  return [...backups.values()].filter((backup) => backup.vmName === vmName);
}

test("a new leader finds a backup still running, and a restarted node begins it again", async (context) => {
  const scene = await startBackups(context);
  const { cluster, target } = scene;
  for (const name of ["a", "b"]) await scene.createVm(name);
  const leader = scene.leader();
  const name = scene.vm("a").status.nodeId === leader.id ? "b" : "a";
  const first = await scene.backUp(name);
  await scene.halfDone(first);
  leader.kill();
  assert.deepEqual([await scene.result(first), target.writes, scene.job(first).attempts], ["succeeded", 1, 1]);

  leader.start();
  const second = await scene.backUp(name);
  await scene.halfDone(second);
  const node = scene.memberOf(scene.vm(name).status.nodeId);
  node.kill();
  await cluster.pass(2000);
  assert.equal(backupsOf(target, name).length, 1, "half a backup is not listed");
  node.start();
  assert.deepEqual([await scene.result(second), target.writes, scene.job(second).attempts], ["succeeded", 3, 2]);
  assert.equal(scene.view().backups.ofVm(scene.vm(name).intent).length, 2);
});

test("a backup follows its VM to another node, and a node runs two at a time", async (context) => {
  const scene = await startBackups(context);
  await scene.createVm("db", { ...withData, labels: { app: "db" } });
  const moving = await scene.backUp("db");
  await scene.halfDone(moving);
  const from = scene.vm("db").status.nodeId;
  await scene.request(({ migrations }) => migrations.migrate({ vm: "db", node: "" }));
  assert.equal(await scene.result(moving), "succeeded");
  assert.notEqual(scene.job(moving).nodeId, from);

  for (const name of ["b", "c"]) await scene.createVm(name, { ...withData, affinity: ["app=db"] });
  const jobs = [await scene.backUp("db"), await scene.backUp("b"), await scene.backUp("c")];
  await scene.cluster.pass(3000);
  const { RUNNING, WAITING } = BackupJobState;
  assert.deepEqual(
    jobs.map((job) => scene.job(job).state),
    [RUNNING, RUNNING, WAITING],
  );
  for (const job of jobs) assert.equal(await scene.result(job), "succeeded");
});

test("a backup that waits for its turn on its node has the volume that is attached meanwhile", async (context) => {
  const scene = await startBackups(context);
  await scene.add(volumeKind, "pgdata", { sizeBytes: BigInt(sizeBytes) });
  await scene.createVm("db");
  const turn = Promise.withResolvers<void>();
  scene.target.beforeReading = turn.promise;
  const job = await scene.backUp("db");
  await scene.until("its transfer", () => scene.job(job).attempts === 1);
  await scene.request(({ admission }) =>
    admission.updateVm({ vm: "db", spec: { volumes: ["pgdata"] }, removedLabels: [] }),
  );
  await scene.cluster.pass(5000);
  turn.resolve();
  assert.equal(await scene.result(job), "succeeded");
  assert.match(scene.target.backups.get(job.backupId)?.settings ?? "", /pgdata/);
});

test("a stopped VM that has lost its node is backed up from its copy, unless that is damaged", async (context) => {
  const scene = await startBackups(context);
  await scene.createVm("db", { ...withData, diskCopies: 2 });
  await scene.until("its copy", () => scene.vm("db").placement?.diskCopy?.state === "complete");
  await scene.request(({ admission }) => admission.changeVm("stop", { vm: "db" }));
  await scene.until("its stop", () => scene.vm("db").status.state === "stopped");
  const { intent, placement } = scene.vm("db");
  const second = scene.memberOf(placement?.diskCopy?.toNodeId);
  scene.memberOf(placement?.nodeId).crash();
  await scene.until("the failover", () => scene.vm("db").placement?.nodeId === second.id);
  assert.equal(await scene.result(await scene.backUp("db")), "succeeded");
  second.host.damageDisks(intent.id);
  const job = await scene.backUp("db");
  assert.equal(await scene.result(job), "DISK_MISSING");
  assert.match(scene.job(job).message, /the copy of the disks of VM db is damaged/);
});

test("a restore creates new volumes, and its VM cannot start or change before its data is complete", async (context) => {
  const scene = await startBackups(context);
  await scene.add(volumeKind, "pgdata", { sizeBytes: BigInt(sizeBytes), copies: 2, protect: true });
  const network = { kind: "user", ports: [{ hostPort: 5432, guestPort: 5432 }] } as const;
  await scene.createVm("db", { volumes: ["pgdata"], network, labels: { tier: "db" }, protect: true, environment: [] });
  assert.equal(await scene.result(await scene.backUp("db")), "succeeded");
  const job = await scene.restore("db", "db-2");
  await scene.halfDone(job);
  assert.deepEqual([scene.vm("db-2").status.state, scene.vm("db-2").status.reason], ["preparing", "restoring"]);
  const refusal = { message: /being restored/ };
  await assert.rejects(
    scene.request(({ admission }) => admission.changeVm("start", { vm: "db-2" })),
    refusal,
  );
  await assert.rejects(
    scene.request(({ admission }) => admission.updateVm({ vm: "db-2", spec: { vcpus: 2 }, removedLabels: [] })),
    refusal,
  );
  assert.equal(await scene.result(job), "succeeded");
  await scene.until("its start", () => scene.vm("db-2").status.state === "running");
  const { spec, restoreJobId } = scene.vm("db-2").intent;
  assert.deepEqual(
    [spec.volumes, spec.labels, spec.protect, spec.diskCopies, restoreJobId],
    [["pgdata-2"], { tier: "db" }, true, 2, undefined],
  );
  assert.deepEqual(spec.network.kind === "user" && spec.network.ports.map(({ hostPort }) => hostPort), [0]);
  assert.match(backupEntries(scene.view().backups, scene.vm("db-2").intent)[0]?.message ?? "", /a restore as db-2/);

  // Each way to fail leaves nothing, although the VM and its volume are protected.
  const ways = {
    BACKUP_DAMAGED: () => void (scene.target.fault = "BACKUP_DAMAGED"),
    CANCELLED: ({ id: name }: BackupJob) =>
      scene.request((node, common) => requestsOf(node).cancel({ ...common, name })),
    VM_NOT_FOUND: () => scene.request(({ admission }) => admission.changeVm("delete", { vm: "db-3", purge: true })),
  };
  for (const [code, interfere] of Object.entries(ways)) {
    const failing = await scene.restore("db", "db-3");
    await scene.halfDone(failing);
    await interfere(failing);
    assert.equal(await scene.result(failing), code);
    scene.target.fault = undefined;
    assert.deepEqual(scene.names(), ["db", "db-2"]);
    const volumes = scene.view().objects(volumeKind, { project: "default" });
    assert.deepEqual(
      [...volumes].map(({ metadata }) => metadata.name),
      ["pgdata", "pgdata-2"],
    );
    assert.deepEqual(scene.cluster.serving()?.trash.list(undefined), []);
  }
});

test("a restore without room fails with the scheduler's reasons", async (context) => {
  const scene = await startBackups(context);
  await scene.createVm("db", { ...withData, labels: { app: "db" } });
  assert.equal(await scene.result(await scene.backUp("db")), "succeeded");
  for (const { id: node } of scene.cluster.members)
    await scene.request(({ admission }) => admission.setNodeCordoned({ node, cordoned: true }));
  const job = await scene.restore("db", "db-2");
  assert.equal(await scene.result(job), "RESOURCES_EXHAUSTED");
  assert.match(scene.job(job).message, /no node can take VM db-2: .*cordoned/);
  assert.deepEqual(scene.names(), ["db"]);
});

test("a test boots a sealed copy that no policy selects, and a guest that does not boot fails it", async (context) => {
  const scene = await startBackups(context);
  const network = { kind: "user", egress: true, ports: [{ hostPort: 80, guestPort: 80 }] } as const;
  await scene.createVm("db", { ...withData, network, cpu: "host,+svm", labels: { tier: "db" }, bootTimeoutMs: 5000 });
  await scene.addPolicy({ verify: "boot", schedule: "*/5 * * * *" });
  await scene.until("the copy", () => scene.names().length === 2, 6 * MINUTE_MS);
  const { spec } = scene.vm(scene.names()[1] ?? "").intent;
  assert.deepEqual([spec.network, spec.labels], [{ kind: "user", egress: false, ports: [] }, {}]);
  assert.equal(spec.cpu, "host");
  await scene.until("the end of all jobs", () => scene.view().backups.activeJobs.size === 0);
  const jobs = [...scene.view().backups.jobs.values()];
  assert.deepEqual(
    jobs.map(({ kind, failure }) => [kind, failure]),
    ["backup", "test", "prune"].map((kind) => [kind, undefined]),
  );
  assert.equal(new Set(jobs.map(({ created }) => created?.trace?.traceId)).size, 1, "they are one trace");
  const text = () =>
    backupsText(summarizeBackups(scene.view().backups, scene.vm("db").intent), scene.cluster.clock.now());
  assert.match(text(), /^last backup \d\d:\d\d; restore tested \d\d:\d\d, ready after \d+ s$/);

  const job = await scene.testBackup("db");
  await scene.halfDone(job);
  const copy = scene.vm(job.restore?.name ?? "");
  const { host } = scene.memberOf(copy.status.nodeId);
  host.silentVmIds.add(copy.intent.id);
  await scene.until("its start", () => host.runningVmIds.has(copy.intent.id));
  await scene.cluster.pass(500);
  host.endGuest(copy.intent.id, "panic");
  assert.equal(await scene.result(job), "VM_FAILED");
  assert.match(text(), /restore test failed \d\d:\d\d: the restored guest did not become ready/);
  assert.deepEqual(scene.names(), ["db"]);
});

test("missed runs become one, nothing expires while the target is full, and the metrics say so", async (context) => {
  const scene = await startBackups(context);
  const { cluster, target } = scene;
  await scene.createVm("db");
  const manual = await scene.backUp("db");
  await scene.addPolicy({ keepLast: 2 });
  await cluster.pass(4 * MINUTE_MS);
  await scene.until("a quiet moment", () => scene.view().backups.activeJobs.size === 0);
  assert.deepEqual(
    backupsOf(target, "db").map(({ policy }) => policy),
    ["", "often", "often"],
  );

  const values = async () => {
    await cluster.telemetry.collect();
    const failed = cluster.telemetry
      .series(backupFailed)
      .find(({ attributes }) => attributes["blixard.backup.job.kind"] === "backup");
    const [age, overdue] = [backupAge, backupOverdue].map((metric) => cluster.telemetry.series(metric)[0]?.value ?? -1);
    return { failed: failed?.value, isOld: (age ?? 0) > 120, isOverdue: (overdue ?? 0) > 60 };
  };
  assert.deepEqual(await values(), { failed: 0, isOld: false, isOverdue: false });
  const before = [...target.backups.keys()];
  target.fault = "BACKUP_TARGET_FULL";
  await cluster.pass(3 * MINUTE_MS);
  assert.deepEqual([[...target.backups.keys()], scene.vm("db").status.state], [before, "running"]);
  assert.deepEqual(await values(), { failed: 1, isOld: true, isOverdue: true });

  target.fault = undefined;
  const { writes } = target;
  for (const member of cluster.members) member.stepClock(24 * 60 * MINUTE_MS);
  await scene.until("the next backup", () => target.writes > writes);
  await cluster.pass(TRANSFER_SECONDS * 1000);
  assert.deepEqual([target.writes - writes, target.backups.has(manual.backupId)], [1, true]);
});

test("a new policy leaves the backups of a deleted one with its name alone", async (context) => {
  const scene = await startBackups(context);
  const { backups } = scene.target;
  await scene.createVm("db");
  await scene.addPolicy({});
  await scene.until("two backups", () => backups.size === 2);
  await scene.request(({ objects }, common) => objects.delete(backupPolicyKind, { ...common, name: "often" }));
  const earlier = [...backups.keys()];
  await scene.addPolicy({ keepLast: 1 });
  await scene.until("two more", () => backups.size === 4);
  await scene.until("a quiet moment", () => scene.view().backups.activeJobs.size === 0);
  assert.deepEqual([...backups.keys()].slice(0, -1), earlier);
});

test("a second cluster restores from the target, and its policy deletes no backup of the first", async (context) => {
  const first = await startBackups(context);
  await first.createVm("db");
  await first.addPolicy({});
  await first.until("two backups", () => first.target.backups.size === 2);
  await first.cluster.end();
  const { target } = first;
  for (const [id, backup] of target.backups) target.backups.set(id, { ...backup, clusterId: "first" });
  const foreign = [...target.backups.keys()];

  const second = await startBackups(context, { target });
  await second.cluster.pass(3 * MINUTE_MS);
  assert.equal(await second.result(await second.restore("db", "")), "succeeded");
  await second.addPolicy({ keepLast: 1 });
  await second.cluster.pass(3 * MINUTE_MS);
  await second.until("a quiet moment", () => second.view().backups.activeJobs.size === 0);
  assert.deepEqual([...target.backups.keys()].slice(0, -1), foreign);
});

test("a restore on a new cluster waits until a large target has been read", async (context) => {
  const first = await startBackups(context);
  await first.createVm("db");
  await first.result(await first.backUp("db"));
  await first.cluster.end();
  first.target.listingMs = 2 * MINUTE_MS;
  const { cluster, result } = await startBackups(context, { target: first.target });
  const backup = create(BackupReferenceSchema, { name: "db" });
  const request = { project: "default", backup, name: "", stopped: false, anywhere: false, signal: context.signal };
  const restore = requestsOf(cluster.serving() ?? assert.fail()).restore(request);
  const [job] = await Promise.all([restore, cluster.pass(3 * MINUTE_MS)]);
  assert.equal(await result(job), "succeeded");
});

const faultSeed = Number(process.env["BLIXARD_SIMULATION_SEED"] ?? 2);

test(`100 faults lose no listed backup, start nothing half restored, and leave nothing behind (seed ${faultSeed})`, async (context) => {
  const scene = await startBackups(context, { seed: faultSeed, lostAnswers: 0.03 });
  const { cluster, target } = scene;
  const { random, members } = cluster;
  await scene.add(volumeKind, "pgdata", { sizeBytes: BigInt(sizeBytes) });
  const labels = { tier: "db" };
  await scene.createVm("a", { volumes: ["pgdata"], labels });
  await scene.createVm("b", { ...withData, labels });
  const originals = new Set(["a", "b"].map((name) => scene.vm(name).intent.id));
  const jobs = [await scene.backUp("a"), await scene.backUp("b")];
  for (const job of jobs) await scene.result(job);
  await scene.addPolicy({ select: ["tier=db"], keepLast: 1, verify: "boot" });
  const acknowledged = new Set<string>();

  for (let round = 0; round < 100; round++) {
    const name = random.pick(["a", "b"]);
    if (round % 20 === 5) jobs.push(await scene.backUp(name));
    if (round % 20 === 15)
      jobs.push(await scene.restore(jobs[round % 40 === 15 ? 0 : 1]?.backupId ?? "", `copy-${round}`));
    const member = random.pick(members);
    const fault = random.pick(["kill", "kill leader", "cut off", "move", "target"]);
    const victim =
      fault === "kill leader" ? members.find(({ id }) => id === scene.view().leader(CONTROL_ROLE)?.nodeId) : member;
    if (fault.startsWith("kill")) victim?.kill();
    if (fault === "cut off") member.cutOff(random.between(1000, 8000));
    if (fault === "move")
      void cluster
        .serving()
        ?.migrations.migrate({ vm: name, node: "" })
        .catch(() => undefined);
    if (fault === "target") target.fault = "BACKUP_TARGET_UNAVAILABLE";
    await cluster.pass(random.between(200, 2000));
    target.fault = undefined;
    victim?.start();
    await scene.until("the return of all daemons", () => members.every(({ node }) => node !== undefined));
    await cluster.pass(random.between(0, 9000));
    for (const vmId of members.flatMap(({ host }) => [...host.runningVmIds]))
      assert.ok(originals.has(vmId) || target.restoredVmIds.has(vmId), `a VM runs without its data in round ${round}`);
    for (const job of scene.view().backups.jobs.values()) {
      if (job.kind === "backup" && job.state === BackupJobState.SUCCEEDED)
        acknowledged.add(job.policy === "" ? job.backupId : job.vmId);
    }
    const kept = [...target.backups.values()].map(({ id, vmId, policy }) => (policy === "" ? id : vmId));
    assert.deepEqual([...acknowledged.difference(new Set(kept))], [], `a backup is lost in round ${round}`);
  }

  await scene.request(({ objects }, common) => objects.delete(backupPolicyKind, { ...common, name: "often" }));
  await scene.until("the end of all jobs", () => scene.view().backups.activeJobs.size === 0, 15 * MINUTE_MS);
  await cluster.pass(30_000);
  const restored = jobs.filter((job) => job.kind === "restore" && scene.view().findVm(job.restore?.name ?? ""));
  const vms = [...scene.view().vmsByName("default")];
  assert.ok(restored.length > 0 && acknowledged.size > 4, "the faults have let some work succeed");
  assert.deepEqual(
    vms.map(({ intent, status }) => [intent.restoreJobId, status.state]),
    Array.from({ length: 2 + restored.length }, () => [undefined, "running"]),
  );
  const volumes = [...scene.view().objects(volumeKind, { project: "default" })].map(({ metadata }) => metadata.name);
  assert.deepEqual(volumes, vms.flatMap(({ intent }) => intent.spec.volumes).toSorted());
  assert.deepEqual([cluster.violations, cluster.serving()?.trash.list(undefined)], [[], []]);
});
