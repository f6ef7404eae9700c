/** The client from the packed package, in a stranger's project, against a real node with simulated guests. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { copyFile, mkdir, readdir, readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { connect } from "#sdk/main.ts";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { freePort } from "#test/support/free-port.ts";
import { runCli, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { packClient } from "../../scripts/package-client.ts";

const run = promisify(execFile);
const repositoryDir = join(import.meta.dirname, "../..");
/** The one that ran the setup, which may be as old as version 20. */
const ownNode = (process.env["PATH"] ?? "")
  .split(":")
  .map((folder) => join(folder, "node"))
  .find((path) => !path.includes("node_modules") && existsSync(path));

let node: TestNode;
let archive: string;

before(async () => {
  node = await TestNode.start({ toml: clusterNodeToml("node-1", `127.0.0.1:${await freePort()}`) });
  archive = await packClient(node.directory);
  await node.json(["project", "create", "lab"]);
  await node.importDisk("demo");
  await node.json(["image", "share", "demo"]);
});

after(() => node[Symbol.asyncDispose]());

async function isEmpty(project: string): Promise<boolean> {
  return (await node.json<{ vms?: unknown[] }>(["vm", "list", "--project", project])).vms?.[0] === undefined;
}

/** Returns the folder of a project that has nothing but the package. */
async function installPackage(system: NodeJS.Platform): Promise<string> {
  const project = join(node.directory, `project-${system}`);
  await mkdir(project);
  await writeFile(join(project, "package.json"), "{}");
  const cache = join(node.directory, "npm-cache");
  await run("npm", ["install", "--offline", "--no-audit", `--cache=${cache}`, `--os=${system}`, archive], {
    cwd: project,
  });
  return project;
}

test("the package is small, asks for no system, and brings nothing but the client and its documents", async () => {
  const installed = join(await installPackage("darwin"), "node_modules/blixard-client");
  const manifest = JSON.parse(await readFile(join(installed, "package.json"), "utf8")) as object;
  for (const key of ["os", "cpu", "bin", "scripts", "dependencies", "optionalDependencies"])
    assert.ok(!(key in manifest), key);
  assert.deepEqual((await readdir(installed)).toSorted(), [
    "LICENSE",
    "README.md",
    "THIRD-PARTY-LICENSES",
    "client.d.ts",
    "client.js",
    "package.json",
    "sbom.cdx.json",
  ]);
  assert.match(await readFile(join(installed, "THIRD-PARTY-LICENSES"), "utf8"), /^@bufbuild\/protobuf /m);
  assert.ok((await stat(archive)).size < 256 * 1024);
});

test("a program with a login compiles against the package, uses a sandbox, leaves nothing behind, and ends", async (context) => {
  const project = await installPackage("linux");
  await copyFile(join(repositoryDir, "test/support/sdk-program.ts.txt"), join(project, "program.mts"));
  const compilerOptions = { strict: true, module: "nodenext", target: "es2022", types: [] };
  await writeFile(join(project, "tsconfig.json"), JSON.stringify({ compilerOptions }));
  await run(join(repositoryDir, "node_modules/.bin/tsc"), ["-p", project]);

  const home = { HOME: join(node.directory, "ada"), XDG_CONFIG_HOME: join(node.directory, "ada") };
  const invitation = await node.cli(["access", "create", "ada", "--role", "operator", "--project", "lab"]);
  assert.equal((await runCli(["login", invitation.stdout.trim()], { environment: home })).exitCode, 0);
  const program = ownNode ?? process.execPath;
  context.diagnostic(`Node.js ${(await run(program, ["--version"])).stdout.trim()}`);
  const env = { ...home, TRACEPARENT: `00-${"a".repeat(32)}-${"1".repeat(16)}-01` };
  const { stdout, stderr } = await run(program, ["program.mjs"], { cwd: project, env });

  assert.equal(stderr, "");
  assert.deepEqual(JSON.parse(stdout), {
    echoed: true,
    truncated: { exitCode: 0, stdout: "ab", stderr: "", truncated: true },
    exitCode: 3,
    late: "DEADLINE_EXCEEDED",
    aborted: "TimeoutError: The operation was aborted due to timeout",
    read: true,
    listed: ["b directory 755", "text file 600"],
    tooLarge: "REQUEST_TOO_LARGE",
    missing: "GUEST_FILE_NOT_FOUND",
    output: "hello",
    killed: { exitCode: 130, signal: "SIGINT" },
    traces: ["a", "b", "c"],
    neverReady: "DEADLINE_EXCEEDED",
    invalid: "INVALID_ARGUMENT",
  });
  await waitFor("the deletions", () => isEmpty("lab"));
});

test("a client runs many commands, and goes on after a restart of its node, which still deletes what was forgotten", async () => {
  await using blixard = await connect({ dataDir: node.dataDirectory });
  const sandbox = await blixard.createSandbox({ image: "demo" });
  for (let round = 0; round < 5; round++) {
    const results = await Promise.all(Array.from({ length: 60 }, (_, index) => sandbox.run(["exit", String(index)])));
    assert.ok(results.every(({ exitCode }, index) => exitCode === index));
  }
  const command = await sandbox.start(["sleep", "600"]);
  await node.json(["vm", "create", "forgotten", "--image", "demo", "--lifetime", "2s"]);
  await node.endDaemon("SIGKILL");
  await assert.rejects(command.wait(), { code: "NODE_UNREACHABLE" });
  await node.startDaemon();
  await sandbox.delete();
  await waitFor("both deletions", () => isEmpty("default"));
});
