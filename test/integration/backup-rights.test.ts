/** What an operator can and cannot do to backups, with real folders and real logins. */
import assert from "node:assert/strict";
import { readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { createDirectArchive } from "#backup/direct-archive.ts";
import { Secret } from "#base/secret.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { aDescription, call, temporaryFolder } from "#test/support/archive-scene.ts";
import { startProjects } from "#test/support/project-scene.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";

const archive = createDirectArchive({ clock: createSystemClock(), tasks: strictTasks() });
const DENIED = /right delete-backups/;

/** The project shop has a target without encryption, and a backup with these settings. */
async function start(context: TestContext, spec: object = {}) {
  const [scene, folder] = [await startProjects(context, { archive }), await temporaryFolder(context)];
  const place = join(folder, "target");
  await scene.owner.run("project create shop");
  await scene.addImage("shop", "app");
  await scene.owner.run(`backup target create nas ${place} --no-encryption --project shop`);
  const settings = JSON.stringify({ spec: { image: "demo", ...spec }, image: {} });
  const target = { location: { kind: "folder", path: place }, project: "shop", key: undefined } as const;
  await archive.write(target, { description: aDescription("1-id", { project: "shop" }), settings, parts: [] }, call);
  return { ...scene, folder, place, ada: await scene.logIn("ada", "--role operator --project shop") };
}

test("an operator deletes no backup and no target, not even through a second target on the same place", async (context) => {
  const { ada, logIn, place } = await start(context);
  for (const command of ["backup delete 1-id --yes", "backup target delete nas"])
    assert.match(await ada.fail(command), DENIED);
  const bob = await logIn("bob", "--role admin --project shop --allow backup-targets");
  await bob.run(`backup target create again ${place} --no-encryption`);
  assert.match(await bob.fail("backup delete 1-id --target again --yes"), DENIED);
  const everywhere = await logIn("eve", "--role operator");
  assert.match(await everywhere.fail("backup delete 1-id --target nas --yes --project shop"), DENIED);
  assert.match(await everywhere.fail("project delete shop"), /PERMISSION_DENIED/);
  const keeper = await logIn("kim", "--role operator --project shop --allow delete-backups");
  await keeper.run("backup delete 1-id --target nas --yes");
});

test("an operator cannot point a target elsewhere, or change its credentials or its key", async (context) => {
  const { owner, logIn } = await startProjects(context, {});
  const environment = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret" };
  await owner.run("backup target create s3 s3://bucket --no-encryption", environment);
  const ada = await logIn("ada", "--role operator --allow backup-targets");
  for (const change of ["--s3-endpoint https://example.com", "--region eu-west-1", "--access-key-id other"])
    assert.match(await ada.fail(`backup target update s3 ${change}`), DENIED);
  await ada.fail("backup target update s3 --key-file /dev/null");
  await ada.run("backup target update s3 --label team=web");
});

test("an S3 endpoint at a private address or on a node needs more rights", async (context) => {
  const { owner, logIn } = await startProjects(context);
  const environment = { AWS_ENDPOINT_URL: "http://s3.test", AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret" };
  await owner.run("backup target create s3 s3://bucket --no-encryption --reach private", environment);
  const eve = await logIn("eve", "--role operator --project default --allow backup-targets --allow delete-backups");
  await eve.run("backup target update s3 --access-key-id other");
  assert.match(await eve.fail("backup target update s3 --s3-endpoint http://other.test"), /right private-ranges/);
  assert.match(await eve.fail("backup target update s3 --reach nodes"), /right nodes/);
});

test("an operator can make a policy stronger, but not weaker", async (context) => {
  const { ada } = await start(context);
  await ada.run(
    "backup policy create nightly --select tier=db --target nas --schedule @daily --keep-last 3 --verify data",
  );
  const weaker = [
    ...["--keep-last 2", "--reset keep-last --keep-daily 30", "--schedule @hourly", "--schedule @yearly"],
    ...["--time-zone Asia/Tokyo", "--select tier=none", "--verify none", "--paused"],
  ];
  for (const change of weaker) assert.match(await ada.fail(`backup policy update nightly ${change}`), DENIED, change);
  assert.match(await ada.fail("backup policy delete nightly"), DENIED);
  for (const change of [
    "--keep-last 4 --keep-daily 7",
    "--verify boot",
    "--label a=b",
    "--reset keep-last --reset keep-daily",
  ])
    await ada.run(`backup policy update nightly ${change}`);
  assert.match(await ada.fail("backup policy update nightly --keep-last 1000"), DENIED, "it has kept all");
});

test("an operator cannot take a VM out of its policy, and a file can do no more than a command", async (context) => {
  const { ada, owner, folder } = await start(context);
  const vm = (tier: string) => `[[vm]]\nname = "db"\nimage = "app"\nlabels = { tier = "${tier}" }\n`;
  const policy = (keep: number) =>
    `[[backup-policy]]\nname = "nightly"\nselect = ["tier=db"]\ntarget = "nas"\nschedule = "@daily"\nkeep_last = ${keep}\n`;
  const file = join(folder, "shop.toml");
  await writeFile(file, vm("db") + policy(3));
  await ada.run(`apply -f ${file}`);
  assert.match(await ada.fail("vm update db --label tier=web"), /take VM db out of backup policy nightly/);
  await ada.run("vm update db --label owner=ada");
  for (const text of [vm("web") + policy(3), vm("db") + policy(1), vm("db")]) {
    await writeFile(file, text);
    for (const verb of ["diff", "apply"]) assert.match(await ada.fail(`${verb} -f ${file} --prune`), DENIED, text);
  }
  await owner.run("vm update db --label tier=web --project shop");
});

test("another project cannot use a place, also after its target was deleted", async (context) => {
  const { owner, logIn, place } = await start(context);
  await owner.run("project create blog");
  const bob = await logIn("bob", "--role operator --project blog --allow backup-targets");
  const create = (path: string) => bob.fail(`backup target create theirs ${path} --no-encryption`);
  assert.match(await create(place), /belongs to another project/);
  await owner.run("backup target delete nas --project shop");
  for (const path of [place, `${place}//`]) assert.match(await create(path), /belongs to another project/);
  assert.match(await create(`${place}/../target`), /not the plain path/);
  assert.match(await create(join(place, "..")), /contains another backup target/);
  await owner.run(`backup target create nas ${place} --no-encryption --project shop`);
});

test("a later project with the same name gets a place only if an admin hands it over", async (context) => {
  const { owner, logIn, place } = await start(context);
  const file = join(place, "blixard-backup.json");
  async function forgetProject(): Promise<void> {
    const { projectIds: _, ...rest } = JSON.parse(await readFile(file, "utf8")) as Record<string, unknown>;
    await writeFile(file, JSON.stringify(rest));
  }
  // A place of release 0.1.0 records no ID until its target is read.
  await forgetProject();
  await owner.run("backup list --project shop");
  for (const command of ["backup target delete nas --project shop", "image delete app --project shop"])
    await owner.run(command);
  await owner.run("access revoke ada");
  for (const [id] of (await owner.run("cluster token list")).matchAll(/\b[0-9a-f]{12}\b/g))
    await owner.run(`cluster token revoke ${id}`);
  await owner.run("project delete shop");
  await owner.run("project create shop");
  const bob = await logIn("bob", "--role admin --project shop --allow backup-targets");
  const create = `backup target create nas ${place} --no-encryption --project shop`;
  for (const user of [bob, owner]) assert.match(await user.fail(create), /belongs to an earlier project/);
  await forgetProject();
  assert.match(await bob.fail(create), /may belong to another project/);
  await rm(file);
  assert.match(await bob.fail(create), /may belong to another project/);
  await owner.run(create);
  assert.match(await bob.run("backup list"), /1-id/);
});

test("on a new cluster, the key or an admin opens a place", async (context) => {
  const [{ owner, logIn }, folder] = [await startProjects(context, { archive }), await temporaryFolder(context)];
  const key = join(folder, "key");
  await owner.run("project create shop");
  await owner.run(`backup key create ${key}`);
  const claimant = { clusterId: "lost", projectId: "earlier", mayAdopt: false };
  const secret = new Secret(btoa((await readFile(key, "utf8")).trim()));
  for (const name of ["plain", "encrypted"]) {
    const location = { kind: "folder", path: join(folder, name) } as const;
    await archive.prepare({ location, project: "shop", key: name === "plain" ? undefined : secret, claimant }, call);
  }
  const bob = await logIn("bob", "--role operator --project shop --allow backup-targets");
  await bob.run(`backup target create encrypted ${folder}/encrypted --key-file ${key}`);
  const create = `backup target create plain ${folder}/plain --no-encryption --project shop`;
  assert.match(await bob.fail(create), /ask an admin of the cluster/);
  await owner.run(create);
});

test("a restore from a target without encryption needs the rights of a create, and shows what it grants", async (context) => {
  const network = {
    user: {
      egress: true,
      egressRanges: ["10.1.0.0/16"],
      ports: [{ hostAddress: "0.0.0.0", hostPort: 2222, guestPort: 22 }],
    },
  };
  const { ada, owner } = await start(context, { network, commandLine: "init=/secret", labels: { app: "web" } });
  assert.match(await ada.fail("backup restore db"), /right host-ports/);
  const output = await owner.run("backup restore db --project shop -o json");
  assert.deepEqual((JSON.parse(output) as { restore: { grants: string[] } }).restore.grants, [
    "the host's port 0.0.0.0:2222/tcp for its port 22",
    "egress",
    "egress to the private range 10.1.0.0/16",
    "the labels app=web",
    "a new image from the backup, with its kernel",
    "kernel arguments",
  ]);
  // Nobody runs the job, so the command ends after its warning.
  const warning = await owner.fail("backup restore db --as two --project shop --wait --timeout 1s");
  assert.match(warning, /^warning: target nas is not encrypted[^]*\n {2}egress\n[^]*backup job cancel/);
});
