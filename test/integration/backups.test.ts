/** Messages about targets and restores before any job runs, with real folders and real logins. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readdir, readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { inspect } from "node:util";
import { createDirectArchive } from "#backup/direct-archive.ts";
import { BlixardError } from "#base/errors.ts";
import type { BackupTargetSpec } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { accessOf, backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import type { ApiFixtureOptions } from "#test/support/api-server.ts";
import { aDescription, call, temporaryFolder } from "#test/support/archive-scene.ts";
import { noBackups } from "#test/support/no-backups.ts";
import { startProjects } from "#test/support/project-scene.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";

const archive = createDirectArchive({ clock: createSystemClock(), tasks: strictTasks() });

async function start(context: TestContext, options: ApiFixtureOptions = { archive }) {
  const [scene, folder] = [await startProjects(context, options), await temporaryFolder(context)];
  const [place, key] = [join(folder, "target"), join(folder, "key")];
  await scene.owner.run(`backup key create ${key}`);
  return { ...scene, folder, place, key };
}

/** A target in the project shop, into which another cluster has written these settings. */
async function withBackups(
  context: TestContext,
  ...backups: readonly { spec: object; time?: string; clusterId?: string; volumes?: string[] }[]
) {
  const scene = await start(context);
  await scene.owner.run("project create shop --max-memory 1GiB");
  await scene.owner.run(`backup target create nas ${scene.place} --key-file ${scene.key} --project shop`);
  const { spec: target } = scene.api.cache.snapshot().object(backupTargetKind, "shop", "nas") ?? assert.fail();
  for (const [index, { spec, time = "2026-12-01T03:00:00Z", clusterId = "other", volumes = [] }] of backups.entries()) {
    const description = aDescription(`${index}-id`, { clusterId, timeMs: Date.parse(time) });
    const disks = volumes.map((name) => ({ name, sizeBytes: 2 ** 20 }));
    const parts = disks.map((disk) => ({ ...disk, kind: "disk", from: { kind: "zeros" } }) as const);
    const settings = JSON.stringify({ spec: { image: "demo", volumes, ...spec }, image: {}, volumes: disks });
    await archive.write(accessOf(target, "shop"), { description, settings, parts }, call);
  }
  return { ...scene, ada: await scene.logIn("ada", "--role operator --project shop --allow delete-backups") };
}

test("a key is private, is never overwritten, and a target refuses another one", async (context) => {
  const { owner, folder, place, key } = await start(context);
  assert.equal((await stat(key)).mode & 0o777, 0o600);
  assert.match(await owner.fail(`backup key create ${key}`), /Backups may need the key in this file/);
  await owner.run(`backup target create nas ${place} --key-file ${key}`);
  const [binary, short] = [join(folder, "binary"), join(folder, "short")];
  await Promise.all([writeFile(binary, randomBytes(32)), writeFile(short, "secret\n")]);
  assert.match(await owner.fail(`backup target create b ${place} --key-file ${binary}`), /BACKUP_KEY_WRONG/);
  assert.match(await owner.fail(`backup target create b ${place} --no-encryption`), /BACKUP_KEY_WRONG/);
  assert.match(await owner.fail(`backup target create b ${place}2 --key-file ${short}`), /key is too short/);
  assert.match(
    await owner.fail(`backup target create b ${place}2 --key-file ${short}x`),
    /cannot be read[^]*backup key create/,
  );
  assert.match(await owner.fail(`backup target create b ${place}2`), /needs a key/);
  assert.match(await owner.fail("backup target create b backups --no-encryption"), /absolute path/);
  assert.equal(await owner.run("backup target list -q"), "nas\n");
  assert.doesNotMatch(await owner.run("backup target get nas"), /S3|Reach|Server-side|access key/i);
  await owner.run(`backup target create b ${place}2 --key-file ${binary}`);
});

test("no answer, export, log or span has the key or the credentials", async (context) => {
  const { api, owner, key } = await start(context, {});
  const environment = { AWS_ACCESS_KEY_ID: "the-key-id", AWS_SECRET_ACCESS_KEY: "the-secret", AWS_REGION: "eu-west-1" };
  const create = `backup target create offsite s3://bucket/prefix --key-file ${key}`;
  assert.match(await owner.fail(create), /Set AWS_ACCESS_KEY_ID/);
  const outputs = [await owner.run(`${create} -o json`, environment)];
  for (const verb of ["get offsite", "get offsite -o json", "list -o yaml", "update offsite --label a=b -o json"])
    outputs.push(await owner.run(`backup target ${verb}`));
  outputs.push(await owner.run("export"), await owner.run("backup prune -o json"));
  const shown = inspect([outputs, api.telemetry.logs, api.telemetry.spans], { depth: null, maxArrayLength: null });
  const { spec } = api.cache.snapshot().object(backupTargetKind, "default", "offsite") ?? assert.fail();
  assert.equal(spec.key, (await readFile(key, "utf8")).trim());
  assert.deepEqual([spec.secretAccessKey, shown.includes("eu-west-1")], ["the-secret", true]);
  for (const secret of [spec.key, spec.accessKeyId, spec.secretAccessKey]) assert.ok(!shown.includes(secret), secret);
});

test("settings of a bucket that would have no effect are refused, and a token stays with its key", async (context) => {
  const { api, owner, key } = await start(context, {});
  const create = `backup target create s3 s3://my.bucket --no-encryption --access-key-id a --secret-access-key-file ${key}`;
  assert.match(await owner.fail(`${create} --sse-kms-key-id alias/a`), /--sse aws:kms/);
  for (const endpoint of ["http://192.0.2.1", "https://s3.example.com"])
    assert.match(
      await owner.fail(`${create} --s3-addressing virtual --s3-endpoint ${endpoint}`),
      /part of the host name/,
    );
  await owner.run(create, { AWS_ACCESS_KEY_ID: "other", AWS_SESSION_TOKEN: "token" });
  assert.equal(api.cache.snapshot().object(backupTargetKind, "default", "s3")?.spec.sessionToken, "");
});

test("a folder or an endpoint needs a right, and nothing is touched without it", async (context) => {
  const { logIn, folder, place } = await start(context);
  const operator = await logIn("ada", "--role operator");
  assert.match(await operator.fail(`backup target create nas ${place} --no-encryption`), /right backup-targets/);
  const bucket = `s3://bucket --no-encryption --access-key-id a --secret-access-key-file ${folder}/key`;
  assert.match(
    await operator.fail(`backup target create s3 ${bucket} --s3-endpoint http://127.0.0.1:1`),
    /right backup-targets/,
  );
  assert.deepEqual(await readdir(folder), ["key"]);
  const trusted = await logIn("bob", "--role operator --allow backup-targets");
  await trusted.run(`backup target create nas ${place} --no-encryption`);
});

test("a folder that another node does not see is refused, and that node is named", async (context) => {
  const checkTarget = () => Promise.reject(new BlixardError("BACKUP_TARGET_UNAVAILABLE", "there is no such folder"));
  const { api, owner, place } = await start(context, { archive, nodeBackups: { ...noBackups, checkTarget } });
  await api.nodes.register({ registration: aRegistration({ id: "node-2" }), instanceId: "a", leaseTtlMs: 600_000 });
  await api.cache.waitForRevision(api.store.revision);
  const errors = await owner.fail(`backup target create nas ${place} --no-encryption`);
  assert.match(errors, /node node-2 cannot use the target[^]*no such folder[^]*Mount the same folder on every node/);
  assert.equal(await owner.run("backup target list -q"), "");
});

test("an agent checks a folder without its key, and gets no credentials of a bucket", async (context) => {
  const sent: string[] = [];
  async function checkTarget(spec: BackupTargetSpec): Promise<void> {
    sent.push(`${spec.url} ${spec.key}${spec.accessKeyId}${spec.secretAccessKey}`.trim());
    throw new BlixardError("BACKUP_KEY_WRONG", "the target is encrypted");
  }
  const { api, owner, place, key } = await start(context, { nodeBackups: { ...noBackups, checkTarget } });
  await api.nodes.register({
    registration: aRegistration({ id: "node-2", server: false }),
    instanceId: "a",
    leaseTtlMs: 600_000,
  });
  await api.cache.waitForRevision(api.store.revision);
  await owner.run(`backup target create nas ${place} --key-file ${key}`);
  const credentials = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret" };
  await owner.run(`backup target create offsite s3://bucket --key-file ${key}`, credentials);
  assert.deepEqual(sent, [place]);
});

test("a restore takes the newest backup, the newest up to a time, or the one with an ID", async (context) => {
  const times = ["2026-12-01T03:00:00.500Z", "2026-12-02T03:00:00.500Z", "2026-12-03T03:00:00.500Z"];
  const { ada } = await withBackups(context, ...times.map((time) => ({ spec: {}, time })));
  assert.equal(await ada.run("backup list db -q"), "0-id\n1-id\n2-id\n");
  assert.match(await ada.run("backup restore db --as a"), /for backup 2-id/);
  assert.match(await ada.run("backup restore db --as b --at 2026-12-02T03:00:00Z"), /for backup 1-id/);
  assert.match(await ada.run("backup restore 0-id --as c"), /for backup 0-id/);
  assert.match(await ada.fail("backup restore db --as d --at 2026-11-30T12:00Z"), /no backup of "db" from 2026-11-30/);
  assert.match(await ada.fail("backup restore db --as d --at 2026-02-30"), /not a valid time/);
  assert.match(await ada.fail("backup restore db --as a"), /VM_NAME_TAKEN/);
  assert.match(await ada.fail("backup delete db --yes"), /Give the ID of one backup/);
  assert.match(await ada.fail("backup delete 0-id --yes"), /a job to restore uses backup 0-id/);
});

test("a restore does not guess which cluster's VM is meant if several have its name", async (context) => {
  const { ada } = await withBackups(
    context,
    { spec: {}, clusterId: "east" },
    { spec: {}, time: "2026-12-02", clusterId: "west" },
  );
  assert.match(await ada.run("backup list"), /^1-id .* project default of cluster west$/m);
  const refusal = await ada.fail("backup restore db");
  for (const choice of [/0-id from project default of cluster east/, /1-id from project default of cluster west/])
    assert.match(refusal, choice);
  assert.match(await ada.run("backup restore db --as a --at 2026-12-01T12:00Z"), /for backup 0-id/);
  assert.match(await ada.run("backup restore 1-id"), /for backup 1-id/);
});

test("an empty volume is not backed up, and an export of a volume says how its data can be saved", async (context) => {
  const { ada } = await withBackups(context);
  await ada.run("volume create pgdata --size 1MiB");
  assert.match(await ada.fail("backup create pgdata"), /pgdata is empty/);
  assert.match(await ada.fail("vm export pgdata"), /pgdata is a volume[^]*volume attach pgdata VM/);
});

test("the commands list the disks of a backup, and pass on the names for its volumes", async (context) => {
  const { ada } = await withBackups(context, { spec: {}, volumes: ["pgdata", "logs"] });
  assert.match(await ada.run("backup get db"), /Disks +pgdata \(1 MiB\), logs \(1 MiB\)/);
  assert.match(await ada.fail("backup restore db --volume other"), /no volume "other"[^]*It has pgdata, logs/);
  assert.match(await ada.fail("backup restore db --rename-volume pgdata=logs"), /the same name/);
  assert.match(await ada.run("backup restore db --rename-volume logs=new -o json"), /logs is restored as new/);
  assert.match(await ada.fail("backup restore db --volume pgdata --as new"), /a restore job uses volume new/);
});

test("a damaged backup is not listed, is never silently replaced by an older one, and can be deleted", async (context) => {
  const { ada, place } = await withBackups(context, { spec: {} }, { spec: {} });
  const file = (await readdir(place, { recursive: true })).find((path) => path.includes("1-id")) ?? assert.fail();
  await writeFile(join(place, file), "damaged");
  assert.equal(await ada.run("backup list -q"), "0-id\n");
  assert.match(await ada.run("backup list -o json"), /backup 1-id cannot be read/);
  assert.match(await ada.fail("backup restore 1-id"), /manifest of backup 1-id is damaged/);
  assert.match(await ada.fail("backup restore db"), /newest backup of db may be 1-id[^]*give its ID: 0-id/);
  assert.match(await ada.run("backup restore 0-id"), /for backup 0-id/);
  assert.match(await ada.fail("backup delete 1-id"), /needs a confirmation/);
  assert.match(await ada.run("backup delete 1-id --yes"), /for backup 1-id/);
});

test("the settings in a backup get no more rights and no more quota than their caller has", async (context) => {
  const specs = [
    { network: { bridge: { bridge: "br0" } } },
    { network: { user: { ports: [{ hostPort: 22, guestPort: 22 }] } } },
    { network: { user: { egress: true, egressRanges: ["10.0.0.0/8"] } } },
    { cpu: "host,+svm" },
    { memoryBytes: String(2 ** 31) },
    { vcpus: 1000 },
    { network: { private: { network: "back" } } },
    { settingOfTheFuture: true },
    { vcpus: "many" },
  ];
  const { ada } = await withBackups(context, ...specs.map((spec) => ({ spec })));
  const refusals = [
    ...[/right host-bridges/, /right host-ports/, /right private-ranges/, /right nested-guests/],
    ...[/QUOTA_EXCEEDED/, /spec.vcpus/],
    ...[/needs the network back[^]*network create back --project shop/, /BACKUP_TOO_NEW/, /BACKUP_DAMAGED/],
  ];
  for (const [index, refusal] of refusals.entries())
    assert.match(await ada.fail(`backup restore ${index}-id`), refusal);
  assert.equal(await ada.run("backup job list"), "There are no jobs.\n");
  await ada.run("backup restore 0-id --network none");
});

test("a policy refuses a schedule or a time zone that would never work", async (context) => {
  const { owner, place } = await start(context);
  await owner.run(`backup target create nas ${place} --no-encryption`);
  const create = "backup policy create nightly --target nas --schedule";
  assert.match(await owner.fail(`${create} nightly`), /not a cron expression/);
  assert.match(await owner.fail(`${create} @daily --time-zone Mars`), /not a time zone/);
  await owner.run(`${create} @daily --time-zone Europe/Berlin`);
  assert.match(await owner.fail("backup target delete nas"), /is used by backup policy nightly/);
});

test("a policy is paused and resumed", async (context) => {
  const { owner, place } = await start(context);
  await owner.run(`backup target create nas ${place} --no-encryption`);
  await owner.run("backup policy create nightly --target nas --schedule @daily");
  await owner.run("backup policy pause nightly");
  await owner.run("backup policy update nightly --keep-last 3");
  assert.match(await owner.run("backup policy list"), /nightly .* paused/);
  await owner.run("backup policy resume nightly");
  assert.match(await owner.run("backup policy get nightly"), /^Paused +no$/m);
});
