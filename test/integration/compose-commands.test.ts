// `blixard compose` against a whole node with simulated guests.
import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, test } from "node:test";
import { runCli } from "#cli/run-cli.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { publishShell } from "#test/support/published-images.ts";
import { startRegistryDouble } from "#test/support/registry-double.ts";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const resources = new AsyncDisposableStack();
after(() => resources.disposeAsync());
const registry = resources.use(await startRegistryDouble());
const CAPACITY = 'node.capacity = { vcpus = 100, memory = "1TiB", disk = "10TiB" }\n';
const node = resources.use(await TestNode.start({ toml: CAPACITY + SIMULATED_NODE }));
const IMAGE = await publishShell(registry, "1", { Cmd: ["sh"] });

const SHOP = `services:
  web: { image: $IMAGE, depends_on: [db], deploy: { replicas: 2 }, x-blixard: { canary: 0s } }
  db: { image: $IMAGE, volumes: [data:/data] }
  debug: { image: $IMAGE, profiles: [tools] }
volumes: { data: }
`;

interface Row {
  readonly Name: string;
  readonly Service: string;
  readonly State: string;
}

/** @param name of the folder, and so of the stack */
async function openFolder(name: string, text: string) {
  const file = join(node.directory, name, "compose.yaml");
  await mkdir(join(node.directory, name));
  await writeFile(file, text);
  function begin(line: string) {
    const environment = {
      ...node.environment,
      BLIXARD_DATA_DIR: node.dataDirectory,
      BLIXARD_CACHE_DIR: join(node.directory, "cache"),
      IMAGE,
    };
    const io = new FakeCliIo({
      environment,
      randomHex: (bytes) => crypto.getRandomValues(Buffer.alloc(bytes)).toString("hex"),
    });
    return { io, ended: runCli(["compose", ...(line.startsWith("-p") ? [] : ["-f", file]), ...line.split(" ")], io) };
  }
  async function expect(exitCode: number, line: string): Promise<FakeCliIo> {
    const { io, ended } = begin(line);
    assert.equal(await ended, exitCode, `${line}\n${io.output}${io.errors}`);
    return io;
  }
  const run = async (line: string): Promise<string> => (await expect(0, line)).output;
  const rows = async (options = ""): Promise<Row[]> =>
    (await run(`ps --format json${options}`))
      .split("\n")
      .filter(Boolean)
      .map((line) => JSON.parse(line) as Row);
  return {
    ...{ file, begin, expect, run, rows },
    refusal: async (line: string): Promise<string> => (await expect(1, line)).errors,
    running: async (): Promise<string> => (await rows()).map(({ Service }) => Service).join(" "),
  };
}

async function volumeId(name: string): Promise<string | undefined> {
  const { items = [] } = await node.json<{ items?: { metadata: { id: string; name: string } }[] }>(["volume", "list"]);
  return items.find(({ metadata }) => metadata.name === name)?.metadata.id;
}

test("stop keeps the count for start and for up, and down keeps the data", async () => {
  const shop = await openFolder("shop", SHOP);
  assert.equal(await shop.run("ps -q"), "");
  assert.equal(await shop.run("up -d --build --wait --remove-orphans"), "");
  assert.equal(await shop.running(), "db web web");
  assert.match(await shop.run("ps"), /^shop-db .* db .* Up \S+ \(healthy\)$/m);
  assert.match(await shop.run("ls --format json"), /"Name":"shop","Status":"running\(3\)"/);
  assert.match(await shop.run("stats --no-stream db"), /^shop-db +db /m);

  await shop.run("scale web=3");
  const { errors } = await shop.expect(0, "stop");
  assert.match(errors, /Service web is stopped[^]*Service db is stopped/);
  assert.equal(await shop.run("ps --services --filter status=exited"), "db\nweb\n");
  assert.match(await shop.refusal("exec web true"), /service "web" is not running/);
  await shop.run("start web");
  assert.equal(await shop.running(), "db web web web");
  await shop.run("scale web=2");
  await shop.run("-p shop stop");
  await shop.run("up -d");
  assert.equal(await shop.running(), "db web web");

  const data = await volumeId("shop-data");
  await shop.run("down");
  assert.deepEqual(await shop.rows(" -a"), []);
  await shop.run("up -d db");
  assert.deepEqual([await shop.running(), await volumeId("shop-data")], ["db", data ?? "missing"]);
  await shop.run("down");
  await shop.run("-p shop down -v");
  assert.equal(await volumeId("shop-data"), undefined);
  assert.match((await node.cli(["trash", "list"])).stdout, /shop-data/);
  await shop.run("down -v");
});

test("up, restart and down touch only what they are asked for", async () => {
  const shop = await openFolder("parts", SHOP);
  const names = async (service: string) => (await shop.rows(` ${service}`)).map(({ Name }) => Name).join();
  await shop.run("up -d --no-deps --scale web=1 web");
  assert.equal(await shop.running(), "web");
  await shop.run("up -d debug db");
  const [web, debug] = [await names("web"), await names("debug")];
  await shop.run("up -d --force-recreate --no-deps --scale web=1 web");
  assert.notEqual(await names("web"), web);
  await shop.run("restart db");
  assert.equal(await names("debug"), debug);
  const tied = "depends_on: { db: { condition: service_started, restart: true } }";
  await writeFile(shop.file, SHOP.replace("depends_on: [db]", tied));
  assert.doesNotMatch((await shop.expect(0, "restart --no-deps db")).errors, /web is restarted/);
  assert.match((await shop.expect(0, "restart db")).errors, /db is restarted.*web is restarted/s);
  assert.match(await shop.refusal("up -d --scale db=2"), /"db" can run only once/);
  assert.match(await shop.refusal("stop -t 60 db"), /stop_grace_period: 1m/);
  assert.match(await shop.refusal("logs wbe"), /no such service: wbe.*Did you mean web/s);

  await writeFile(shop.file, SHOP.replace(/ {2}web.*\n/, ""));
  assert.match((await shop.expect(0, "down")).errors, /no longer have web/);
  assert.equal(await shop.running(), "debug web");
  await shop.run("stop debug");
  await shop.run("rm -f debug");
  await shop.run("down -v --remove-orphans");
  assert.deepEqual(await shop.rows(" -a"), []);
});

test("exec and run end with the code of the command, and run leaves no VM, also after Ctrl-C", async () => {
  const shop = await openFolder("tasks", SHOP);
  const oneOffs = async () =>
    (await node.json<{ vms: { name: string; expireTime?: string }[] }>(["vm", "list"])).vms.filter(({ name }) =>
      name.includes("-run-"),
    );
  assert.equal((await shop.expect(0, "run --rm --entrypoint echo web a -b")).output, "a -b\n");
  assert.equal(await shop.running(), "db");
  await shop.expect(9, "exec -T db exit 9");
  assert.match(await shop.run("exec -e IMAGE -e UNSET -e A=1 db env"), /^IMAGE=.+\nA=1\n$/m);
  await shop.expect(4, "run --entrypoint exit db 4");
  assert.match(await shop.refusal("run -p 5432 --entrypoint true db"), /cannot have ports or names of its own/);

  const { io, ended } = shop.begin("run --no-deps --name tasks-run-long --entrypoint sleep web 600");
  const expireTime = await waitFor(
    "the VM",
    async () => (await oneOffs()).find(({ name }) => name.endsWith("long"))?.expireTime,
  );
  assert.ok(Date.parse(expireTime) <= Date.now() + 120_000);
  io.interrupt();
  assert.equal(await ended, 130);
  await waitFor("the end of the VMs", async () => (await oneOffs()).length === 0);

  await writeFile(shop.file, SHOP.replace("volumes: [data", "user: other, volumes: [data"));
  await shop.run("run --entrypoint true db");
  await shop.run("stop db");
  assert.match(await shop.refusal("run --entrypoint true db"), /it is stopped.*compose down/s);
  await shop.run("down db");
  await shop.run("run --entrypoint true db");
  // Its VM has the network and the volume, as after a command that was killed.
  const left = shop.begin("run --entrypoint sleep db 600");
  await waitFor("the VM", async () => (await oneOffs()).length === 1);
  assert.match((await shop.expect(0, "down -v")).errors, /VM tasks-db-run-\w+ of `compose run` is deleted/);
  assert.notEqual(await left.ended, 0);
});

test("services that share a VM are addressed by their names, and stop and restart one by one", async () => {
  const shop = await openFolder(
    "shared",
    `services:
  web: { image: $IMAGE, ports: ["127.0.0.1:18080:80"], volumes: [media:/media] }
  worker: { image: $IMAGE, volumes: [media:/media] }
  idle: { image: $IMAGE, volumes: [media:/media], scale: 0 }
volumes: { media: }
`,
  );
  await shop.run("run --entrypoint true worker");
  const { io, ended } = shop.begin("up");
  await waitFor(
    "the end of the apply",
    async () =>
      (await shop.run("ps --format {{.Health}} web worker")) === "healthy\nhealthy\n" &&
      /web +\| simulated/.test(io.output),
  );
  assert.equal(await shop.run("port web 80"), "127.0.0.1:18080\n");
  assert.match(await shop.refusal("port worker 80"), /does not publish the port 80\/tcp/);
  const readGuest = async () =>
    (await node.json<{ vm: { status: { startTime: string } } }>(["vm", "get", "shared-web"])).vm.status.startTime;
  const guest = await readGuest();
  assert.match((await shop.expect(0, "restart worker")).errors, /^Service worker is restarted\.$/m);
  await shop.run("stop web idle");
  assert.equal(await shop.running(), "worker");
  await shop.run("run --entrypoint true web");
  await shop.run("start web");
  assert.deepEqual([await shop.running(), await readGuest()], ["web worker", guest]);
  io.interrupt();
  assert.equal(await ended, 130);
  assert.equal(await shop.running(), "");
  await shop.run("start worker");
  assert.equal(await shop.running(), "worker");
  await shop.run("stop worker");
  await shop.run("up -d");
  assert.equal(await shop.running(), "web worker");
  await shop.run("down -v");
});
