/** Follows the pages about pipelines and staging on a real node. The guests are simulated. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdir, readdir, writeFile } from "node:fs/promises";
import { basename, join, resolve } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { runCli } from "#cli/run-cli.ts";
import { readSnippets } from "#test/docs/follow-documents.ts";
import { KEY_TEXT } from "#test/support/archive-scene.ts";
import { BACKUP_ROOT } from "#test/support/backup-root.ts";
import { hasRoot } from "#test/support/capability.ts";
import { importShellImage } from "#test/support/container-vm.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";

let node: TestNode;
before(async () => void (node = await TestNode.start({ toml: SIMULATED_NODE })));
after(() => node[Symbol.asyncDispose]());

const admin = <T>(line: string): Promise<T> => node.json<T>(line.split(" "));
let hasImage: Promise<unknown> | undefined;
const provideImage = (): Promise<unknown> =>
  (hasImage ??= importShellImage(node, "app", { version: "1", script: "true", isStateless: true }).then(() =>
    admin("image share app"),
  ));

/** Returns its blocks of commands, and a function that runs one in a checkout with the page's file. */
async function openPage(page: string) {
  const snippets = readSnippets(page);
  const cwd = join(node.directory, basename(page));
  await mkdir(cwd);
  const file = snippets.find(({ info }) => info === "toml objects=shop.toml")?.text ?? assert.fail("it has no file");
  await writeFile(join(cwd, "shop.toml"), file.replace("/mnt/backups", BACKUP_ROOT).replace("1GiB", "64MiB"));
  const PATH = `${resolve(import.meta.dirname, "../../bin")}:${process.env["PATH"]}`;
  const NODE_COMPILE_CACHE = join(node.directory, "compiled");
  const run = async (script = "false", variables: object = { ...process.env, BLIXARD_DATA_DIR: node.dataDirectory }) =>
    promisify(execFile)("bash", ["-euc", script], { cwd, env: { ...variables, PATH, NODE_COMPILE_CACHE } });
  return { cwd, run, scripts: snippets.filter(({ info }) => info.startsWith("sh ")).map(({ text }) => text) };
}

async function withCredential(credential: string, line: string): Promise<string> {
  const io = new FakeCliIo({
    environment: { BLIXARD_CREDENTIAL: credential },
    randomHex: () => crypto.randomUUID().replaceAll("-", ""),
  });
  return `exit ${await runCli(line.split(" "), io)}\n${io.errors}${io.output}`;
}

async function newCredential(options: string): Promise<string> {
  return (await admin<{ secret: string }>(`access create ${options} --credential`)).secret;
}

test("runners with nothing but one variable deploy one project, until it is revoked", async (context) => {
  if (!hasRoot(context)) return;
  await provideImage();
  const { cwd, run, scripts } = await openPage("docs/how-to/pipelines.md");
  const [create, deploy, revoke] = scripts;
  assert.match((await run(create)).stderr, /acts as user shop-ci \(operator in shop\)/);
  const credential = (await run("cat credential.txt; rm credential.txt")).stdout;
  const HOME = join(cwd, "home");
  await mkdir(HOME);
  const { stdout } = await run(deploy, { HOME, BLIXARD_CREDENTIAL: credential });
  assert.match(stdout, /^\+ group shop\/web/m);
  assert.deepEqual(await readdir(HOME), [], "it has stored nothing");

  // They are more than a user can have devices.
  const many = await Promise.all(Array.from({ length: 20 }, () => withCredential(credential, "group list")));
  for (const result of many) assert.match(result, /^exit 0\n.*\nweb /);
  assert.match(await withCredential(credential, "vm list --project default"), /^exit 1\n.*no project/);
  assert.match(await withCredential(credential, "access create me --role admin --credential"), /PERMISSION_DENIED/);
  assert.match(await withCredential("", "vm list"), /^exit 2\n.*BLIXARD_CREDENTIAL is empty/);
  const brief = await newCredential("brief --role viewer --lifetime 1d");
  assert.match(await withCredential(brief, "vm list"), /^exit 0\nwarning: BLIXARD_CREDENTIAL expires at/);

  await run(revoke);
  assert.match(await withCredential(credential, "group list"), /access of user shop-ci was revoked/);
  await admin("group delete web --project shop --wait");
});

interface Listed {
  readonly metadata: { readonly id: string; readonly name: string };
  readonly spec: object;
  readonly assigned: {
    readonly count: number;
    readonly versions: readonly { readonly number: number; readonly secretVersions: object }[];
  };
}

test("staging comes from the file of production, and gets its data and its password", async (context) => {
  if (!hasRoot(context)) return;
  await provideImage();
  const { run, scripts } = await openPage("docs/how-to/staging.md");
  const get = (what: string, project = "staging") => admin<Listed>(`${what} --project ${project}`);
  const records = () => Promise.all(["volume get pgdata", "secret get db-password"].map((what) => get(what, "shop")));
  const withKey = { ...process.env, BLIXARD_DATA_DIR: node.dataDirectory, BACKUP_KEY: KEY_TEXT };
  await run(scripts[0], withKey);
  // One cannot be scaled to zero, and the other has the secret only inside a variable, which answers omit.
  await admin(
    "group create auto --image app --min 1 --max 2 --cpu-target 70 --secret P=db-password --wait --project staging",
  );
  await admin("vm create client --image app --env URL=a:${secret:db-password} --wait --project staging");
  const [production, earlier, auto] = [await records(), await get("volume get pgdata"), await get("group get auto")];

  const { stdout, stderr } = await run(scripts[1]);
  assert.match(stderr, /Volume pgdata in project staging gets the data of db in project shop/);
  assert.match(
    stderr,
    /db-password \(replaces its value\).*\nMeanwhile, these stop: VM db, VM client, group auto, group web/,
  );
  assert.match(stdout, /volume pgdata is restored from backup/);
  assert.notEqual((await get("volume get pgdata")).metadata.id, earlier.metadata.id);
  assert.deepEqual(await records(), production);
  assert.deepEqual((await get("group get auto")).spec, auto.spec);
  for (const group of ["auto", "web"]) {
    const { count, versions } = (await get(`group get ${group}`)).assigned;
    assert.deepEqual([count, versions[0]?.secretVersions], [1, { "db-password": 2 }]);
  }
  const { vms } = await admin<{ vms: readonly { status: { state: string }; pending?: object }[] }>(
    "vm list --project staging",
  );
  assert.deepEqual(
    vms.map(({ status, pending }) => [status.state, pending]),
    Array.from({ length: 4 }, () => ["VM_STATE_RUNNING", undefined]),
  );
  await run("blixard diff -f shop.toml --project staging --prune");
  await run("blixard diff -f shop.toml", withKey);

  const fill = "volume fill --from shop --project staging";
  const half = await newCredential("half --role operator --project staging");
  assert.match(await withCredential(half, fill), /^exit 1\n.*no project "?shop/);
  await admin("access create half --role viewer --project shop");
  assert.match(await withCredential(half, fill), /may not make this call in project shop/);
  const other = await newCredential("other --role operator --project shop");
  assert.match(await withCredential(other, fill), /^exit 1\n.*no project "?staging/);
  const both = await newCredential("both --role operator --project shop --project staging");
  assert.match(await withCredential(both, "volume fill --project shop"), /volume pgdata is protected/);
  assert.match(await withCredential(both, `${fill} --keep-secret db-pasword`), /none of these backups has a secret/);
  assert.match(await withCredential(both, `${fill} --at 2020-01-01`), /no backup of "pgdata" from 2020/);

  await admin("volume create extra --size 64MiB --project staging");
  const unasked = await withCredential(both, fill);
  assert.match(unasked, /^exit 2\n.*can then read these secrets of project shop: db-password\..*add --yes/s);
  const restore = "backup restore db --from shop --project staging --as copy --stopped";
  assert.match(await withCredential(both, restore), /^exit 2\n.*secrets of project shop: db-password\..*add --yes/s);
  const again = await withCredential(both, `${fill} --yes`);
  assert.match(again, /^exit 0\nwarning: there is no backup of "extra"/);
  assert.match(again, /--keep-secret: db-password\.\nMeanwhile, these stop: VM db\./, "both have the same password");
  assert.match(again, /Job \S+ does that, also if this command ends/);

  // Only the restore itself notices that the new volume does not fit beside the old ones.
  const filled = await get("volume get pgdata");
  await admin("project update staging --max-disk 130MiB");
  assert.match(await withCredential(both, `${fill} --yes`), /^exit 1\n.*these stop: VM db.*QUOTA_EXCEEDED/s);
  assert.equal((await get("volume get pgdata")).metadata.id, filled.metadata.id, "a failed restore replaces nothing");
  assert.partialDeepStrictEqual(await get("vm get db"), {
    vm: { spec: { volumes: ["pgdata:/data"] }, status: { state: "VM_STATE_RUNNING" } },
  });
});
