/** The cluster's key with real nodes and real etcd: what their files contain, who has the key, and what a recovery needs. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { unlessMissing } from "#base/system-error.ts";
import { keyFileIn } from "#daemon/secret/server-keyring.ts";
import { kindPrefix } from "#store/kv/keys.ts";
import { parseKeys } from "#store/secret/keyring.ts";
import { openRecord, parseSealed } from "#store/secret/sealed-record.ts";
import { withRawStore } from "#test/cluster/support/read-records.ts";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { startExternalEtcd } from "#test/support/external-etcd.ts";
import { freePort } from "#test/support/free-port.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { makeCertificate, privatePartOf } from "#test/support/web-certificates.ts";

const PASSWORD = randomBytes(12).toString("hex");
/** Without the key, a placeholder replaces all arguments, and not only the password. */
const DECRYPTED_ARGUMENTS = /Command line +password=\(not shown\)/;
const keyPathOf = (node: TestNode): string => keyFileIn(node.dataDirectory).path;
const keyOf = (node: TestNode) => unlessMissing(readFile(keyPathOf(node), "utf8"));
const recover = (node: TestNode, ...words: readonly string[]) =>
  node.cli(["cluster", "recover", "--config", node.configFile, ...words]);

function prepare(number: number, port: number, more = ""): Promise<TestNode> {
  return TestNode.prepare({ toml: more + clusterNodeToml(`node-${number}`, `127.0.0.${number}:${port}`) });
}

async function fileWith(node: TestNode, name: string, text: string): Promise<string> {
  await writeFile(join(node.directory, name), text);
  return join(node.directory, name);
}

/** Returns the version. It stays 1 only if the node can read that the value is the same. */
async function setPassword(node: TestNode, verb: "create" | "update"): Promise<number | undefined> {
  const command = ["secret", verb, "db-password", "--from-file", await fileWith(node, "password", PASSWORD)];
  return (await node.json<{ assigned: { versions: { number: number }[] } }>(command)).assigned.versions[0]?.number;
}

/** Returns the texts that occur in the folder's files. */
async function search(folder: string, texts: readonly string[]): Promise<readonly string[]> {
  const found = new Set<string>();
  for (const entry of await readdir(folder, { recursive: true, withFileTypes: true })) {
    const content = entry.isFile() ? await unlessMissing(readFile(join(entry.parentPath, entry.name))) : undefined;
    for (const text of texts) if (content?.includes(text)) found.add(text);
  }
  return [...found];
}

test("etcd's files and a snapshot have no secret, and a recovery takes the key or says what is lost", async () => {
  const port = await freePort();
  await using node = await prepare(1, port);
  await using agent = await prepare(2, port);
  await node.startDaemon();
  await agent.startDaemon(["--join", await node.invite()]);
  const { chainPem, keyPem } = await makeCertificate({ names: ["shop.example.com"] });
  const pem = [
    "--chain-file",
    await fileWith(node, "chain", chainPem),
    "--key-file",
    await fileWith(node, "k", keyPem),
  ];
  await setPassword(node, "create");
  await node.json(["certificate", "create", "shop", ...pem]);
  const otlp = ["--otlp-endpoint", "http://127.0.0.1:1", "--otlp-header", `token=${PASSWORD}`];
  await node.json(["project", "create", "shop", ...otlp]);
  await node.importDisk("demo");
  const settings = ["--cmdline", `password=${PASSWORD}`, "--constraint", "machine=node-1"];
  await node.json(["vm", "create", "web", "--image", "demo", "--stopped", ...settings]);
  const [snapshot, keyFile] = [join(node.directory, "saved", "snapshot"), join(node.directory, "cluster.key")];
  await mkdir(dirname(snapshot));
  await node.json(["cluster", "snapshot", snapshot]);
  await node.json(["cluster", "key", "save", keyFile]);
  for (const path of [keyFile, keyPathOf(node)]) assert.equal((await stat(path)).mode & 0o777, 0o600);
  await agent.endDaemon();
  await node.endDaemon();

  const key = /key:(\S+)/.exec(await readFile(keyFile, "utf8"))?.[1] ?? assert.fail("the file has no key");
  const secrets = [PASSWORD, btoa(PASSWORD), privatePartOf(keyPem)];
  const member = join(node.dataDirectory, "etcd/data/member");
  for (const folder of [join(member, "wal"), join(member, "snap"), dirname(snapshot)])
    assert.deepEqual(await search(folder, [...secrets, key, "PRIVATE KEY", "db-password"]), ["db-password"], folder);
  assert.deepEqual(await search(node.dataDirectory, secrets), []);
  assert.deepEqual(await search(agent.dataDirectory, [...secrets, key]), []);
  for (const text of [...secrets, key]) assert.ok(!(node.output + agent.output).includes(text), "a log has a secret");

  await using machine = await prepare(1, port);
  const refused = await recover(machine, "--snapshot", snapshot, "--yes");
  assert.match(refused.stderr, /CLUSTER_KEY_MISSING[^]*--key-file[^]*--without-key[^]*secret\s+db-password/);
  assert.equal(existsSync(join(machine.dataDirectory, "etcd")), false, "nothing was changed");
  assert.equal((await recover(machine, "--snapshot", snapshot, "--key-file", keyFile, "--yes")).exitCode, 0);
  await machine.startDaemon();
  assert.equal(await setPassword(machine, "update"), 1);
  assert.match((await machine.cli(["vm", "get", "web"])).stdout, DECRYPTED_ARGUMENTS);
  await machine.endDaemon();

  await rm(keyPathOf(node));
  const start = await node.cli(["node", "run", "--config", node.configFile]);
  assert.match(start.stderr, /CLUSTER_KEY_MISSING[^]*--without-key/);
  const { stdout, stderr } = await recover(node, "--without-key", "--yes");
  assert.match(
    stdout,
    /authorities are lost[^]*certificate shop\n +project shop\n +secret db-password\n +VM web\n/,
    stderr,
  );
  await node.startDaemon();
  assert.match((await node.cli(["vm", "restart", "web"])).stderr, /has lost the command line of VM web/);
  assert.match((await node.cli(["secret", "get", "db-password"])).stdout, /^Value +lost$/m);
  assert.match((await node.cli(["certificate", "get", "shop"])).stdout, /A recovery has lost its key/);
  assert.equal(await setPassword(node, "update"), 2);
  const repaired = await node.json<{ status: { state: string } }>(["certificate", "update", "shop", ...pem]);
  assert.equal(repaired.status.state, "valid");
  const token = await node.json<{ secret: string }>("cluster token create --role node --name node-2".split(" "));
  await agent.startDaemon(["--join", token.secret]);
  await agent.json(["node", "list"]);
});

test("after an upgrade, no member keeps a plain copy of the settings that release 0.1.0 has stored", async () => {
  const port = await freePort();
  await using first = await prepare(1, port);
  await using second = await prepare(2, port);
  await using third = await prepare(3, port);
  const nodes = [first, second, third];
  await first.startDaemon();
  for (const node of [second, third]) await node.startDaemon(["--join", await first.invite()]);
  for (const node of [second, third])
    await waitFor("a new server", () => node.output.includes("this node is now a server"));
  await first.importDisk("demo");
  await first.json(["vm", "create", "web", "--image", "demo", "--stopped", "--cmdline", `password=${PASSWORD}`]);
  const keys = parseKeys(await keyFileIn(first.dataDirectory).read());
  await withRawStore(first, async (store) => {
    const [entry = assert.fail()] = (await store.range(kindPrefix("vms"))).entries;
    const sealed = parseSealed(entry) ?? assert.fail();
    const value = openRecord(sealed, keys.get(sealed.seal.keyId) ?? assert.fail()) ?? assert.fail();
    await store.transact({ compare: [], success: [{ kind: "put", key: entry.key, value }] });
  });
  const findPassword = (node: TestNode) => search(join(node.dataDirectory, "etcd"), [PASSWORD]);
  for (const node of nodes) await waitFor("the plain copy", async () => (await findPassword(node)).length > 0);
  for (const node of nodes) await node.endDaemon().then(() => node.startDaemon());
  for (const node of nodes) await waitFor("the erasure", () => node.output.includes("erased the plain copies"));
  for (const node of nodes) await node.endDaemon();
  for (const node of nodes) assert.deepEqual(await findPassword(node), []);

  await Promise.all(nodes.map((node) => node.startDaemon()));
  assert.match((await third.cli(["vm", "get", "web"])).stdout, DECRYPTED_ARGUMENTS);
});

test("new servers get the key, all get its successor, and a former server forgets it", async () => {
  const port = await freePort();
  await using first = await prepare(1, port);
  await using second = await prepare(2, port);
  await using third = await prepare(3, port);
  await first.startDaemon();
  await setPassword(first, "create");
  for (const node of [second, third]) await node.startDaemon(["--join", await first.invite()]);
  for (const node of [second, third])
    await waitFor("a new server", () => node.output.includes("this node is now a server"));
  assert.equal(await setPassword(third, "update"), 1);

  const stolen = await fileWith(first, "stolen.key", (await keyOf(third)) ?? "");
  const [before, after] = [join(first.directory, "before"), join(first.directory, "after")];
  await first.json(["cluster", "snapshot", before]);
  const { keyId } = await second.json<{ keyId: string }>(["cluster", "key", "replace"]);
  for (const node of [first, second, third]) assert.ok((await keyOf(node))?.includes(keyId));
  await first.json(["cluster", "snapshot", after]);
  await using thief = await prepare(4, port);
  assert.match((await recover(thief, "--snapshot", after, "--key-file", stolen)).stderr, /secret\s+db-password/);
  assert.match((await recover(thief, "--snapshot", before, "--key-file", keyPathOf(first))).stdout, /would restart/);

  await third.endDaemon();
  assert.match((await first.cli(["cluster", "key", "replace"])).stderr, /server node-3 cannot save a new key/);
  await rm(keyPathOf(third));
  await third.startDaemon();
  await waitFor("the key to return", async () => (await keyOf(third))?.includes(keyId));

  await waitFor("the removal", async () => (await first.cli(["cluster", "remove", "node-3"])).exitCode === 0);
  await waitFor("the key to be forgotten", () => !existsSync(keyPathOf(third)));
});

test("with an external store, another server needs a copy of the key, and a lost key can be given up", async () => {
  const port = await freePort();
  await using etcd = await startExternalEtcd("http");
  const store = `store.endpoints = ["http://127.0.0.1:${etcd.port}"]\n`;
  await using first = await prepare(1, port, store);
  await using second = await prepare(2, port, store);
  await first.startDaemon();
  await setPassword(first, "create");
  const start = await second.cli(["node", "run", "--config", second.configFile]);
  assert.match(start.stderr, /CLUSTER_KEY_MISSING[^]*cluster\s+key\s+save/);
  await mkdir(dirname(keyPathOf(second)), { recursive: true });
  await first.json(["cluster", "key", "save", keyPathOf(second)]);
  await second.startDaemon();
  await first.json(["cluster", "key", "replace"]);
  assert.equal(await setPassword(second, "update"), 1);

  for (const node of [second, first]) await node.endDaemon();
  await rm(keyPathOf(first));
  assert.match((await recover(first, "--without-key", "--yes")).stdout, /secret db-password/);
  await first.startDaemon();
  assert.equal(await setPassword(first, "update"), 2);
});
