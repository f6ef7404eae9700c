/** `--wait` with real daemons that restart, die and freeze. Guests are simulated. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { runCli } from "#cli/run-cli.ts";
import { newTargetFolder } from "#test/support/backup-root.ts";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { freePort } from "#test/support/free-port.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const SILENCE_LIMIT_MS = 3_000;
const ON_AGENT = "machine=node-2";

function prepareNode(number: number, port: number): Promise<TestNode> {
  const toml = clusterNodeToml(`node-${number}`, `127.0.0.${number}:${port}`);
  return TestNode.prepare({ toml, environment: { BLIXARD_NODE__VCPU_OVERCOMMIT: "64" } });
}

function freeze({ daemonPid }: TestNode): Disposable {
  process.kill(daemonPid, "SIGSTOP");
  return { [Symbol.dispose]: () => void process.kill(daemonPid, "SIGCONT") };
}

function run(line: string, environment: Record<string, string>) {
  const io = new FakeCliIo({
    environment: { ...process.env, ...environment },
    randomHex: (bytes) => randomBytes(bytes).toString("hex"),
  });
  return { line, io, ended: runCli(line.split(" "), io) };
}

/** Resolves when the command has shown its first progress. */
async function begin(line: string, environment: Record<string, string>) {
  const command = run(`${line} --wait`, environment);
  await waitFor(`${line} to wait`, () => command.io.errors + command.io.output !== "");
  assert.equal(command.io.output.replace(/^\+.*\n/gm, ""), "", `${line} has not waited`);
  return command;
}

/** The VMs are on an agent. While it is frozen, no work can be done, so the commands are still waiting. */
describe("with one server", () => {
  let server: TestNode;
  let agent: TestNode;

  before(async () => {
    const port = await freePort();
    server = await prepareNode(1, port);
    agent = await prepareNode(2, port);
    await server.startDaemon();
    await server.importDisk("demo");
    await agent.startDaemon(["--join", await server.invite()]);
    await server.json(["backup", "target", "create", "nas", newTargetFolder(), "--no-encryption"]);
  });

  after(async () => {
    await agent[Symbol.asyncDispose]();
    await server[Symbol.asyncDispose]();
  });

  /** Creates what the five commands need, and returns a function that begins them. */
  async function prepare(name: string, silenceLimit: string) {
    await server.json(["vm", "create", name, "--image", "demo", "--constraint", ON_AGENT, "--count", "3", "--wait"]);
    await server.json(["volume", "create", name, "--size", "16MiB"]);
    const file = join(server.directory, `${name}.toml`);
    await writeFile(file, `[[vm]]\nname = "${name}-applied"\nimage = "demo"\nconstraints = ["${ON_AGENT}"]\n`);
    const lines = [
      `vm create ${name}-new --image demo --constraint ${ON_AGENT}`,
      `vm delete ${name}-1`,
      `apply -f ${file}`,
      `backup create ${name}-2`,
      `volume attach ${name} ${name}-3`,
    ];
    const environment = { BLIXARD_DATA_DIR: server.dataDirectory, BLIXARD_SILENCE_LIMIT: silenceLimit };
    return () => Promise.all(lines.map((line) => begin(line, environment)));
  }

  async function expectSilence(name: string, silence: () => Promise<Disposable | undefined>): Promise<void> {
    const beginAll = await prepare(name, `${SILENCE_LIMIT_MS}ms`);
    using _held = freeze(agent);
    const startMs = Date.now();
    const commands = await beginAll();
    using _silent = await silence();
    const silentMs = Date.now();
    for (const { line, io, ended } of commands) {
      assert.equal(await ended, 3, `${line}: ${io.errors}`);
      const time = /^error: .*the node has not answered since (\S+) .* it is unknown whether/m.exec(io.errors)?.[1];
      const timeMs = Date.parse(time ?? "");
      // The text has whole seconds, and an answer may have been on its way.
      assert.ok(timeMs > startMs - 1_000 && timeMs < silentMs + 1_000, `${line}: ${io.errors}`);
    }
  }

  test("commands go on through a restart of the daemon", async () => {
    const beginAll = await prepare("restart", "20m");
    using held = new DisposableStack();
    held.use(freeze(agent));
    const commands = await beginAll();
    await server.endDaemon("SIGTERM");
    await waitFor("all to notice", () => commands.every(({ io }) => io.errors.includes("trying again")));
    await server.startDaemon();
    held.dispose();
    for (const { line, io, ended } of commands) assert.equal(await ended, 0, `${line}: ${io.errors}`);
  });

  test("commands end with 3 and the time of the last answer if the daemon is frozen", () =>
    expectSilence("frozen", async () => freeze(server)));

  test("commands end with 3 and the time of the last answer if the daemon is killed", () =>
    expectSilence("killed", async () => void (await server.endDaemon("SIGKILL"))));
});

test("through a login, a command goes on at another server when its server freezes", async () => {
  const port = await freePort();
  await using first = await prepareNode(1, port);
  await using second = await prepareNode(2, port);
  await using third = await prepareNode(3, port);
  await first.startDaemon();
  await first.importDisk("demo");
  await Promise.all([second, third].map(async (node) => node.startDaemon(["--join", await first.invite()])));
  await waitFor("three voters", async () => {
    const { members } = await first.json<{ members: readonly { learner: boolean }[] }>(["cluster", "members"]);
    return members.filter(({ learner }) => !learner).length === 3;
  });
  const { stdout } = await third.cli(["access", "create", "ada", "--role", "admin"]);
  const token = /blx1\.[^@\s]+/.exec(stdout)?.[0];
  const environment = { HOME: first.directory, XDG_CONFIG_HOME: first.directory, BLIXARD_SILENCE_LIMIT: "12s" };
  const login = run(`login ${token}@127.0.0.3:${port}`, environment);
  assert.equal(await login.ended, 0, login.io.errors);
  await first.json(["node", "cordon", "node-2"]);
  const { io, ended } = await begin("vm create web --image demo --constraint machine=node-2", environment);
  using _frozen = freeze(third);
  await first.json(["node", "uncordon", "node-2"]);
  assert.equal(await ended, 0, io.errors);
  assert.match(io.output, /^web is running on node-2/);
});
