/** Secrets through the commands: their values, their limits, the objects that name them, and who may do what. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { inspect } from "node:util";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { runCli } from "#cli/run-cli.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { pinSecret, readSecretForVm, secretLimits } from "#kinds/declared/secret/secret.ts";
import { MAXIMUM_SECRET_BYTES } from "#model/secret/secret-value.ts";
import { kindPrefix, STORE_PREFIX } from "#store/kv/keys.ts";
import { operationCodec } from "#store/records/codecs.ts";
import { acceptLoss } from "#store/secret/change-key.ts";
import { createSealingStore } from "#store/secret/sealing-store.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import type { ApiFixture } from "#test/support/api-server.ts";
import { createApplyScene } from "#test/support/apply-scene.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { createMemoryKeyring } from "#test/support/memory-keyring.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { startProjects } from "#test/support/project-scene.ts";
import { makeCertificate } from "#test/support/web-certificates.ts";
import { createNodeClient } from "#wire/rpc-error.ts";

const VALUE = randomBytes(24).toString("hex");

function valueOf({ cache }: ApiFixture, name: string): Buffer {
  const view = cache.snapshot();
  return Buffer.from(readSecretForVm(view, "default", name, pinSecret(view, "default", name, "")) ?? []);
}

async function startSealed(context: TestContext) {
  const raw = createMemoryKeyValueStore({ clock: createSystemClock() });
  const store = { ...raw, ...createSealingStore(raw, createMemoryKeyring()) };
  return { raw, ...(await createApplyScene(context, { store })) };
}

test("a value arrives as it was given: from a file, a pipe or a terminal", async (context) => {
  const { api, environment, run, succeed, write } = await createApplyScene(context);
  await succeed("secret", "create", "db", "--generate");
  assert.match(valueOf(api, "db").toString(), /^[a-z0-9]{40}$/);
  for (const content of [randomBytes(MAXIMUM_SECRET_BYTES), "line\n", "\uFEFFä\0", "base64:AAAA"]) {
    await succeed("secret", "update", "db", "--from-file", await write("value", content));
    assert.deepEqual(valueOf(api, "db"), Buffer.from(content));
  }
  for (const [input, isTerminal, expected] of [
    [["pä", "ss\n"], false, "päss"],
    [["\uFEFFsaved on Windows\r\n"], false, "saved on Windows"],
    [["two\nlines\n"], false, "two\nlines\n"],
    [["typo\x7f", "ed\r"], true, "typed"],
  ] as const) {
    const io = new FakeCliIo({ environment, input, randomHex: (bytes) => randomBytes(bytes).toString("hex") });
    Object.assign(io.stdin, { isTerminal });
    assert.equal(await runCli(["secret", "update", "db"], io), 0, io.errors);
    assert.equal(valueOf(api, "db").toString(), expected);
  }
  const same = await succeed("secret", "update", "db", "--from-file", await write("value", "typed"));
  assert.deepEqual(
    [same, await succeed("secret", "update", "db", "--label", "a=b")],
    Array(2).fill("secret db has version 9\n"),
  );
  assert.match((await run("secret", "update", "db")).errors, /the value is empty/);
  assert.match((await run("secret", "update", "db", "--from-file", "/dev/zero")).errors, /larger than 64 ?KiB/);
});

test("a file with an invisible part that is rarely meant gets a warning", async (context) => {
  const { run, write } = await createApplyScene(context);
  for (const [name, content, warning] of [
    ["line", "pw\n", /one line with a line break at its end/],
    ["mark", "\uFEFFpw", /byte order mark/],
    ["wide", Buffer.from("\uFEFFpw", "utf16le"), /UTF-16/],
    ["lines", "two\nlines\n", /^$/],
  ] as const)
    assert.match((await run("secret", "create", name, "--from-file", await write("value", content))).errors, warning);
});

test("no output, signal or stored record has the value, or a digest of it", async (context) => {
  const { raw, ...scene } = await startSealed(context);
  const creation = ["secret", "create", "db", "--from-file", await scene.write("value", VALUE), "-o", "json"];
  const table = (line: string): string => `[[secret]]\nname = "db"\n${line}\n`;
  const results = [
    await scene.run(...creation, "--operation-id", "one"),
    await scene.run(...creation, "--operation-id", "one"),
    await scene.run(...creation),
    await scene.diff(table(`value = "${VALUE}2"`), "-o", "json"),
    await scene.apply(table(`value = "${VALUE}2"`)),
    await scene.apply(table(`value_base64 = "${VALUE}!"`)),
    await scene.apply(table("generate = true")),
    await scene.apply(table("")),
    await scene.run("secret", "list", "-o", "json"),
    await scene.run("export"),
  ];
  assert.deepEqual(
    results.flatMap(({ errors }, index) => (/error|warning/.test(errors) ? index : [])),
    [2, 5],
  );
  assert.equal(valueOf(scene.api, "db").toString(), `${VALUE}2`, "a file without a value keeps it");
  const { logs, spans } = scene.api.telemetry;
  const stored = (await raw.range(STORE_PREFIX)).entries.map(({ value }) => Buffer.from(value).toString("latin1"));
  const whole = { depth: null, maxArrayLength: null, maxStringLength: null };
  assert.doesNotMatch(inspect([results, logs, spans, stored], whole), new RegExp(VALUE.slice(0, 12)));
  const operations = (await raw.range(kindPrefix("operations"))).entries.map(
    (each) => operationCodec.decode(each).value,
  );
  assert.deepEqual(
    operations.map(({ requestDigest, secretDigest }) => requestDigest + secretDigest),
    ["", ""],
  );
});

test("a project that has used its share of secrets does not limit another one", async (context) => {
  const { run, succeed, write } = await createApplyScene(context);
  const large = ["--from-file", await write("value", "x".repeat(MAXIMUM_SECRET_BYTES))];
  for (let count = 0; count < secretLimits.bytesOfProject / MAXIMUM_SECRET_BYTES; count++)
    await succeed("secret", "create", `large-${count}`, ...large);
  assert.match((await run("secret", "create", "more", "--generate")).errors, /QUOTA_EXCEEDED/);
  await succeed("project", "create", "other");
  await succeed("secret", "create", "more", "--project", "other", ...large);
});

/** The owner has made a secret for each purpose, and a colleague's file names them. */
async function startWithSecrets(context: TestContext) {
  const scene = await startProjects(context);
  async function fileWith(text: string): Promise<string> {
    const path = join(scene.api.directory, `${randomBytes(4).toString("hex")}.toml`);
    await writeFile(path, text);
    return path;
  }
  const { chainPem, keyPem } = await makeCertificate({ names: ["shop.example.com"] });
  await scene.owner.run("project create shop");
  for (const purpose of ["vms", "backup-key", "s3-key-id", "s3-secret-key", "otlp-header", "tls-key"]) {
    const path = await fileWith(purpose === "tls-key" ? keyPem : `${VALUE}\n`);
    await scene.owner.run(`secret create ${purpose} --purpose ${purpose} --from-file ${path} --project shop`);
  }
  await scene.owner.run("project update shop --otlp-header authorization=${secret:otlp-header}");
  const ada = await scene.logIn("ada", "--role operator --project shop --allow backup-targets");
  const file = await fileWith(`
    [[backup-target]]
    name = "offsite"
    url = "s3://bucket"
    key = "\${secret:backup-key}"
    access_key_id = "\${secret:s3-key-id}"
    secret_access_key = "\${secret:s3-secret-key}"
    [[certificate]]
    name = "shop"
    chain = ${JSON.stringify(chainPem)}
    key = "\${secret:tls-key}"`);
  await ada.run(`apply -f ${file}`);
  return { ...scene, ada, fileWith };
}

test("a colleague applies and exports a target, a certificate and a project without knowing their secrets", async (context) => {
  const { api, ada, owner, fileWith } = await startWithSecrets(context);
  const view = api.cache.snapshot();
  assert.equal(view.object(backupTargetKind, "shop", "offsite")?.spec.key, VALUE);
  assert.deepEqual(view.object(projectKind, "shop", "shop")?.spec.otlpHeaders, [`authorization=${VALUE}`]);
  await ada.run("backup target update offsite --label team=web");
  const exported = await ada.run("export");
  assert.doesNotMatch(exported, new RegExp(`${VALUE}|PRIVATE KEY|env:`));
  assert.match(await ada.run(`apply -f ${await fileWith(exported)}`), /^0 created, 0 updated/);
  assert.match(await ada.run("certificate get shop"), /^Key +\$\{secret:tls-key\}$/m);
  assert.match(await ada.run("secret get backup-key"), /^Used by +backup target offsite$/m);
  assert.match(await ada.fail("secret delete otlp-header"), /is used by project shop/);
  const renamed = await fileWith(exported.replace("authorization=", "authorization=Bearer "));
  assert.match(await owner.run(`apply -f ${renamed}`), /otlp_headers.*Bearer \$\{secret:otlp-header\}/);
  await owner.run("project update shop --reset otlp-header");
  await ada.run("secret delete otlp-header");
});

test("secrets give an operator no way to read, change or redirect what only others may", async (context) => {
  const { api, ada, owner, logIn, fileWith } = await startWithSecrets(context);
  const other = `--from-file ${await fileWith("x".repeat(44))} --project shop`;
  assert.match(await ada.fail(`secret update s3-secret-key ${other}`), /right delete-backups/);
  assert.match(await ada.fail(`secret update otlp-header ${other}`), /PERMISSION_DENIED/);
  assert.match(await owner.fail(`secret update backup-key ${other}`), /key of a backup target cannot change/);
  await logIn("vic", "--role operator --project default");
  const viewer = await logIn("vic", "--role viewer --project shop");
  const guess = await fileWith(`[[secret]]\nname = "vms"\nproject = "shop"\nvalue = "${VALUE}\\n"`);
  await ada.run(`diff -f ${guess}`);
  assert.match(await viewer.fail(`diff -f ${guess} --project default`), /may not/, "a viewer cannot test guesses");
  const purpose = await fileWith('[[secret]]\nname = "backup-key"\npurpose = "vms"');
  assert.match(await ada.fail(`apply -f ${purpose}`), /"Purpose" is decided when/);
  assert.throws(() => pinSecret(api.cache.snapshot(), "shop", "backup-key", ""), /has the purpose backup-key/);
  assert.equal(readSecretForVm(api.cache.snapshot(), "shop", "backup-key", 1), undefined);

  const target = "backup target create own s3://other --no-encryption --secret-access-key-secret s3-secret-key";
  assert.match(await ada.fail(`${target} --access-key-id-secret s3-secret-key`), /has the purpose s3-secret-key/);
  assert.match(await ada.fail(`${target} --access-key-id-secret new`), /secret create new --purpose s3-key-id/);
  assert.match(await ada.fail(`${target} --access-key-id-secret s3-key-id`), /right delete-backups/);
  assert.match(await owner.fail(`${target} --access-key-id id`), /there is no secret s3-secret-key/, "in default");
  const keeper = await logIn("kim", "--role operator --project shop --allow delete-backups");
  await keeper.run(`${target} --access-key-id-secret s3-key-id`);
  await keeper.run(`secret update s3-secret-key ${other}`);
});

test("a token with several lines is refused, because no header can carry it", async (context) => {
  const { owner, fileWith } = await startWithSecrets(context);
  const twoLines = `--from-file ${await fileWith("first\nsecond\n")} --project shop`;
  assert.match(await owner.fail(`secret update otlp-header ${twoLines}`), /must be one line/);
  assert.match(await owner.fail(`secret create new --purpose s3-session-token ${twoLines}`), /must be one line/);
  await owner.run(`secret update vms ${twoLines}`);
});

test("a backup target takes its key again after a recovery has lost it, and then no other", async (context) => {
  const { raw, api, run, succeed, write } = await startSealed(context);
  const key = ["--key-file", await write("key", VALUE)];
  await succeed("backup", "target", "create", "nas", "/mnt/backups", ...key);
  await acceptLoss(raw, new Map());
  await api.cache.waitForRevision(raw.revision);
  const storedKey = () => api.cache.snapshot().object(backupTargetKind, "default", "nas")?.spec.key;
  assert.equal(storedKey(), "");
  await succeed("backup", "target", "update", "nas", ...key);
  await write("key", `${VALUE}2`);
  assert.match((await run("backup", "target", "update", "nas", ...key)).errors, /"Key" is decided when/);
  assert.equal(storedKey(), VALUE);
});

test("the cluster's key does not pass through an agent", async (context) => {
  const { logIn, startAgent } = await startProjects(context);
  const admin = await logIn("ada", "--role admin");
  await admin.client(ClusterService).saveClusterKey({});
  const client = createNodeClient(ClusterService, admin.transport(await startAgent()));
  await assert.rejects(client.saveClusterKey({}), /does not pass through node-2/);
});
