// `npm run fixture`: runs a node of this checkout, and keeps its data directory, a backup and its messages in
// test/fixtures/VERSION. It needs root. The node has its own host name and network, so that it records nothing about
// this machine.

import { createHash, randomUUID } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { version } from "#cli/version.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { nounOf } from "#kinds/kind.ts";
import { type Expected, fixtureFiles, listObjects, readHistory, runAt } from "#test/fixtures/fixture.ts";
import { newTargetFolder } from "#test/support/backup-root.ts";
import { killMentioning, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { makeCertificate } from "#test/support/web-certificates.ts";
import { findCacheDir } from "./setup/cache-dir.mjs";
import { runCommand, tryCommand } from "./setup/run-command.mjs";
import { repositoryDir } from "./test/repository.ts";

const HOST = "shop.example.com";
const NOUNS = [...allKinds.map(({ name }) => nounOf(name)), "vm", "image", "access"];
const LISTS = [...NOUNS.map((noun) => `${noun} list`), "applies"];
/** A node computes the other fields, or changes them by itself. */
const LASTING_FIELDS = ["id", "name", "metadata", "spec", "assigned", "role", "digest", "created", "changeCount"];

const files = fixtureFiles(version);
const targetFolder = newTargetFolder();
if (existsSync(files.directory)) throw new Error(`${files.directory} exists. Delete it only if it is not released.`);
await runCommand(["hostname", "fixture"]);
await runCommand(["ip", "link", "set", "lo", "up"]);

mkdirSync(files.directory);
try {
  await using node = await TestNode.start();
  const secret = randomUUID();
  const disks = await createVm(node);
  await createObjects(node, secret);
  await node.json(["backup", "create", "db", "--target", "nas", "--wait"]);
  const traceId = await applyFile(node);
  const lists = await readLists(node);
  await node.endDaemon();
  await killMentioning(node.dataDirectory);
  const history = readHistory(node.dataDirectory, traceId, Date.now());
  const expected: Expected = { etcdVersion: readEtcdVersion(node), lists, secret, disks, history };
  writeFileSync(files.expected, `${JSON.stringify(expected, undefined, 2)}\n`);
  await pack(node.dataDirectory, files.dataDirectory);
  await pack(targetFolder, files.backup);
  await runCommand(["buf", "build", repositoryDir, "--exclude-source-info", "--output", files.messages]);
  await runCommand(["oxfmt", files.expected]);
  console.log(files.directory);
} catch (error) {
  rmSync(files.directory, { recursive: true });
  throw error;
}

/** Creates the stopped VM `db` with the volume `data` and a snapshot. Resolves with the checksums of its disks. */
async function createVm(node: TestNode): Promise<Expected["disks"]> {
  await node.json(["volume", "create", "data", "--size", "16MiB"]);
  await node.json(["image", "import", "demo"]);
  await node.json(["vm", "create", "writer", "--image", "demo", "--volume", "data", "--wait"]);
  const write =
    "for at in 0 77 255; do dd if=/dev/urandom of=/dev/sda bs=4k count=1 seek=$((16 * at)) conv=fsync; done";
  const written = await runAt(node, "vm", "exec", "writer", "--", "sh", "-ec", `${write}; sha256sum /dev/sda`);
  await node.json(["vm", "delete", "writer", "--force", "--purge", "--wait"]);
  // The demo image is too large to keep. The other image has only a boot sector that halts the processor.
  await node.json(["image", "delete", "demo"]);
  const root = Buffer.alloc(2 ** 20);
  root.write("f4ebfd", "hex");
  root.write("55aa", 510, "hex");
  await node.json(["image", "import", "halt", "--disk", putFile(node, "halt.raw", root)]);
  await node.json(["vm", "create", "db", "--image", "halt", "--guest-agent", "no", "--volume", "data", "--wait"]);
  await node.json(["vm", "stop", "db", "--force", "--wait"]);
  await node.json(["vm", "snapshot", "create", "db", "first"]);
  await waitFor("the node to delete the files of the demo image", async () => {
    const [kiB] = (await runCommand(["du", "--summarize", join(node.dataDirectory, "images")])).split("\t");
    return Number(kiB) < 4096;
  });
  return { root: createHash("sha256").update(root).digest("hex"), data: written.slice(0, 64) };
}

/** Creates a user and an object of each kind. None of them starts work or expires when a node finds it years later. */
async function createObjects(node: TestNode, secret: string): Promise<void> {
  const { chainPem, keyPem } = await makeCertificate({ names: [HOST] });
  await runCommand([node.launcher, "backup", "key", "create", files.backupKey]);
  const own: Readonly<Record<string, readonly string[]>> = {
    secret: ["password", "--from-file", putFile(node, "secret", secret)],
    certificate: ["shop", "--chain-file", putFile(node, "chain", chainPem), "--key-file", putFile(node, "key", keyPem)],
    route: ["shop", "--host", HOST, "--service", "web", "--certificate", "shop"],
    volume: ["empty", "--size", "1GiB", "--protect"],
    "backup target": ["nas", targetFolder, "--key-file", files.backupKey],
    job: ["migrate", "--image", "halt", "--on-demand"],
    group: ["web", "--image", "halt", "--count", "0", "--network", "shop"],
  };
  for (const { name, example } of allKinds) {
    const noun = nounOf(name);
    await node.json([...noun.split(" "), "create", ...(own[noun] ?? example), "--label", `release=${version}`]);
  }
  const [token = ""] = /blx1\.\S+/.exec(await runAt(node, "access", "create", "colleague", "--role", "viewer")) ?? [];
  await runCommand([node.launcher, "login", token], { env: { XDG_CONFIG_HOME: join(node.directory, "laptop") } });
}

/** Resolves with the ID of the apply's trace. */
async function applyFile(node: TestNode): Promise<string> {
  await node.json([
    "apply",
    "-f",
    putFile(node, "file.toml", 'set = "fixture"\n[[network]]\nname = "applied"\n'),
    "--wait",
  ]);
  const { applies } = await node.json<{ applies: [{ created: { trace: { traceId: string } } }] }>(["applies"]);
  return applies[0].created.trace.traceId;
}

async function readLists(node: TestNode): Promise<Expected["lists"]> {
  const lists: Record<string, unknown[]> = {};
  for (const command of LISTS) {
    lists[command] = (await listObjects(node, command)).map((object) =>
      Object.fromEntries(Object.entries(object).filter(([field]) => LASTING_FIELDS.includes(field))),
    );
  }
  return lists;
}

function readEtcdVersion(node: TestNode): string {
  const member = readFileSync(join(node.dataDirectory, "etcd", "member.json"), "utf8");
  return (JSON.parse(member) as { etcdVersion: string }).etcdVersion.split(".", 2).join(".");
}

function putFile(node: TestNode, name: string, content: string | Buffer): string {
  writeFileSync(join(node.directory, name), content);
  return join(node.directory, name);
}

/** @throws if a file names a folder of this machine */
async function pack(folder: string, archive: string): Promise<void> {
  const paths = [repositoryDir, findCacheDir(process.env), `${homedir()}/`].flatMap((path) => ["-e", path]);
  const { stdout } = await tryCommand(["grep", "--recursive", "--files-with-matches", "-F", ...paths, folder]);
  if (stdout !== "") throw new Error(`these files name a folder of this machine:\n${stdout}`);
  await runCommand(["tar", "--create", "--xz", "--sparse", "--numeric-owner", "-f", archive, "-C", folder, "."]);
}
