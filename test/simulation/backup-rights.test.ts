/** What an operator, a node, or somebody who can write to a target cannot do to backups and restores. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { jobIdOf } from "#control/backup/backup-environment.ts";
import { backupPolicyKind } from "#kinds/backup-policy.ts";
import { volumeKind } from "#kinds/volume.ts";
import { parseOperationId } from "#model/names.ts";
import { operationKey } from "#store/kv/keys.ts";
import { deleteKey } from "#store/writes/transaction-parts.ts";
import { theBackup } from "#test/support/no-backups.ts";
import { MINUTE_MS, requestsOf, sizeBytes, startBackups, withData } from "./support/backup-scene.ts";

test("an operator cannot make a backup expire: not by a failed test, new backups, or a second policy", async (context) => {
  const scene = await startBackups(context);
  const { backups } = scene.target;
  await scene.createVm("db", { ...withData, bootTimeoutMs: 5000 });
  await scene.addPolicy({ schedule: "*/10 * * * *", keepLast: 3 });
  await scene.until("two backups", () => backups.size === 2, 25 * MINUTE_MS);
  await scene.until("the end of all jobs", () => scene.view().backups.activeJobs.size === 0);
  const kept = [...backups.keys()];

  const job = await scene.testBackup(kept[0] ?? "");
  await scene.halfDone(job);
  const copy = scene.vm(job.restore?.name ?? "");
  const { host } = scene.memberOf(copy.status.nodeId);
  host.silentVmIds.add(copy.intent.id);
  await scene.until("its start", () => host.runningVmIds.has(copy.intent.id));
  await scene.cluster.pass(500);
  host.endGuest(copy.intent.id, "panic");
  assert.equal(await scene.result(job), "VM_FAILED");

  for (let count = 0; count < 4; count++) await scene.result(await scene.backUp("db"));
  await scene.add(backupPolicyKind, "second", { target: "nas", schedule: "* * * * *", keepLast: 1 });
  await scene.cluster.pass(3 * MINUTE_MS);
  await scene.request(({ admission }, common) => admission.changeVm("delete", { ...common, vm: "db", force: true }));
  const prune = await scene.request((node, common) => requestsOf(node).prune({ ...common, name: "nas" }));
  assert.equal(await scene.result(prune), "succeeded");
  assert.deepEqual(
    kept.filter((id) => !backups.has(id)),
    [],
  );
});

test("an operator cannot take the steps of a job, and cannot choose the ID of a backup", async (context) => {
  const scene = await startBackups(context);
  await scene.add(volumeKind, "pgdata", { sizeBytes: BigInt(sizeBytes) });
  await scene.createVm("db", { volumes: ["pgdata"] });
  const backUp = () =>
    scene.request((node, common) => requestsOf(node).create({ ...common, operationId: "mine", vm: "db", target: "" }));
  const made = await backUp();
  assert.equal(await scene.result(made), "succeeded");
  assert.equal((await backUp()).id, made.id);
  assert.notEqual(made.id, jobIdOf("default", "mine"));

  const job = await scene.testBackup("db");
  await scene.halfDone(job);
  const volume = scene.view().object(volumeKind, "default", scene.job(job).restore?.volumes["pgdata"] ?? "");
  for (const id of [scene.vm(job.restore?.name ?? "").intent.createOperationId, volume?.metadata.created?.operationId])
    assert.throws(() => parseOperationId(id), { code: "INVALID_ARGUMENT" });
});

test("a backup does not count as damaged because it does not fit the VM of a test", async (context) => {
  const scene = await startBackups(context);
  await scene.createVm("db");
  const { backupId } = await scene.backUp("db");
  await scene.until("the backup", () => scene.view().backups.activeJobs.size === 0);
  // The node finds the same if an operator replaces the test's volume with a smaller one.
  const stored = scene.target.backups.get(backupId) ?? assert.fail();
  scene.target.backups.set(backupId, { ...stored, parts: [{ name: "data", kind: "disk", sizeBytes: 2 * sizeBytes }] });
  assert.equal(await scene.result(await scene.testBackup(backupId)), "BACKUP_DOES_NOT_FIT");
  assert.equal(scene.view().backups.ofVm(scene.vm("db").intent)[0]?.dataCheck, undefined);
});

test("a new VM cannot get the ID of a deleted one, whose backups it would displace", async (context) => {
  const scene = await startBackups(context);
  await scene.createVm("db");
  await scene.addPolicy({ keepLast: 1 });
  const { intent } = scene.vm("db");
  await scene.until("a backup", () => scene.view().backups.ofVm(intent).length > 0);
  const again = { name: "db", spec: { image: "demo", ...withData }, operationId: intent.createOperationId };
  assert.equal((await scene.request(({ admission }) => admission.createVm(again))).intent.id, intent.id, "a retry");
  await scene.request(({ admission }) => admission.changeVm("delete", { vm: "db", force: true, purge: true }));
  await scene.until("its end", () => scene.names().length === 0);
  // The store does this after a week.
  await scene.cluster.store.transact({ compare: [], success: [deleteKey(operationKey(intent.createOperationId))] });
  const created = scene.request(({ admission }) => admission.createVm(again));
  await assert.rejects(created, { code: "OPERATION_ID_REUSED" });
});

test("a node cannot record its backup for another VM or project", async (context) => {
  const scene = await startBackups(context);
  await scene.createVm("db");
  const job = await scene.backUp("db");
  await scene.halfDone(job);
  const described = { ...theBackup, id: job.backupId, clusterId: "cluster-1", vmId: "other", policy: "nightly" };
  scene.target.backups.set(job.backupId, described);
  assert.equal(await scene.result(job), "succeeded");
  assert.partialDeepStrictEqual(scene.view().backups.ofVm(scene.vm("db").intent), [{ vm: "db", policy: "" }]);
});

test("an operator cannot cancel the job of a policy", async (context) => {
  const scene = await startBackups(context);
  await scene.createVm("db");
  await scene.addPolicy({});
  await scene.until("its job", () => scene.view().backups.activeJobs.size > 0);
  const [name = ""] = scene.view().backups.activeJobs.keys();
  const principal = { kind: "user", name: "ada", role: "operator" } as const;
  const cancel = scene.request((node, common) => requestsOf(node).cancel({ ...common, name, principal }));
  await assert.rejects(cancel, { code: "PERMISSION_DENIED" });
});

test("a restore fails if the settings on a target without encryption grant more than it has shown", async (context) => {
  const scene = await startBackups(context);
  await scene.createVm("db", { ...withData, network: { kind: "user" } });
  const made = await scene.backUp("db");
  await scene.result(made);
  const stored = scene.target.backups.get(made.backupId) ?? assert.fail();
  const { spec, ...rest } = JSON.parse(stored.settings) as { spec: object };
  const changed = JSON.stringify({ ...rest, spec: { ...spec, network: { user: { egress: true } } } });
  // The request reads the settings first, and its job reads them again.
  const settings = () => (scene.view().backups.activeJobs.size === 0 ? stored.settings : changed);
  scene.target.backups.set(
    made.backupId,
    Object.defineProperty({ ...stored }, "settings", { get: settings, enumerable: true }),
  );
  const job = await scene.restore("db", "db-2");
  assert.equal(await scene.result(job), "VM_STATE_CONFLICT");
  assert.match(scene.job(job).message, /would now also give the VM egress/);
  assert.deepEqual(scene.names(), ["db"]);
});
