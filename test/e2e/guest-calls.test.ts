/** Commands, files and usage through real nodes: a server and an agent, each with a simulated guest. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdir, readdir, readFile, readlink, stat, symlink, utimes, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { PassThrough, Readable } from "node:stream";
import { after, before, describe, test } from "node:test";
import type { Client } from "@connectrpc/connect";
import { runCli } from "#cli/run-cli.ts";
import { type ExecResponse, GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { FakeCliIo, type FakeCliIoOptions } from "#test/support/fake-cli-io.ts";
import { freePort } from "#test/support/free-port.ts";
import { clientOf, logInAt } from "#test/support/open-calls.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { fromRpcError } from "#wire/rpc-error.ts";

const resources = new AsyncDisposableStack();
let server: TestNode;
let agent: TestNode;
let loginAtAgent: Record<string, string>;

before(async () => {
  const port = await freePort();
  server = resources.use(await TestNode.start({ toml: clusterNodeToml("node-1", `127.0.0.1:${port}`) }));
  agent = resources.use(await TestNode.prepare({ toml: clusterNodeToml("node-2", `127.0.0.2:${port}`) }));
  await server.importDisk("demo");
  await agent.startDaemon(["--join", await server.invite()]);
  loginAtAgent = await logInAt(agent, server);
  for (const [name, node] of Object.entries({ near: "node-1", far: "node-2", wide: "node-2", deep: "node-2" })) {
    await server.json([
      "vm",
      "create",
      name,
      "--image",
      "demo",
      "--memory",
      "64MiB",
      "--constraint",
      `machine=${node}`,
      "--wait",
    ]);
  }
});

after(() => resources.disposeAsync());

/** Words are separated by spaces. */
async function blixard(node: TestNode, line: string, options: FakeCliIoOptions = {}) {
  const own = node === agent ? loginAtAgent : { BLIXARD_ENDPOINT: `unix:${(await node.endpoints()).api.unix}` };
  const environment = { ...own, ...options.environment };
  const io = new FakeCliIo({ ...options, environment, randomHex: (bytes) => randomBytes(bytes).toString("hex") });
  return { exitCode: await runCli(line.split(" "), io), stdout: io.output, stderr: io.errors };
}

/** Resolves when the command runs. */
async function start(guests: Client<typeof GuestService>, vm: string, words: string, signal: AbortSignal) {
  const requests = new PassThrough({ objectMode: true }).on("error", () => undefined);
  requests.write({ message: { case: "start", value: { vm, command: { arguments: words.split(" ") } } } });
  const responses = guests.exec(requests, { signal })[Symbol.asyncIterator]();
  const next = async () => ((await responses.next()).value as ExecResponse).event;
  const started = await next();
  assert.ok(started.case === "started");
  return { ...started.value, send: (message: object) => requests.write({ message }), next };
}

const codeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => "ok",
    (error: unknown) => fromRpcError(error).code,
  );

describe("a command", () => {
  test("runs through any node, on any node, with its input, environment, user and exit code", async () => {
    for (const node of [server, agent]) {
      for (const vm of ["near", "far"]) {
        const echoed = await blixard(node, `vm exec ${vm} -- cat`, { input: ["one", "two"] });
        assert.deepEqual(echoed, { exitCode: 0, stdout: "onetwo", stderr: "" });
      }
    }
    assert.equal((await blixard(agent, "vm exec far -- exit 7")).exitCode, 7);
    assert.match((await blixard(agent, "vm exec far -e A=b=c -- env")).stdout, /^A=b=c$/m);
    assert.equal((await blixard(agent, "vm exec far -u ada -- whoami")).stdout, "ada\n");
    assert.equal((await blixard(agent, "vm exec far -w /srv -- pwd")).stdout, "/srv\n");
    assert.equal((await blixard(agent, "vm exec far -t -- stty", { columns: 132 })).stdout, "24 132\n");
    assert.partialDeepStrictEqual(await blixard(agent, "vm exec far -- nothing"), { exitCode: 127, stdout: "" });
  });

  test("is killed at its deadline, and by a signal", async (context) => {
    const late = await blixard(agent, "vm exec far --timeout 50ms -- sleep 600");
    assert.equal(late.exitCode, 124);
    assert.match(late.stderr, /did not end within 50ms, and was killed/);
    const command = await start(await clientOf(agent, GuestService), "far", "sleep 600", context.signal);
    command.send({ case: "signal", value: "SIGTERM" });
    assert.partialDeepStrictEqual(await command.next(), { case: "exit", value: { code: 143, signal: "SIGTERM" } });
  });

  test("returns its output at the timeout if RunCommand asks for that", async () => {
    const guests = await clientOf(agent, GuestService);
    const request = { vm: "far", command: { arguments: ["sleep", "600"], timeout: { nanos: 50_000_000 } } };
    assert.equal(await codeOf(guests.runCommand(request)), "DEADLINE_EXCEEDED");
    const { timedOut, exit } = await guests.runCommand({ ...request, outputAtTimeout: true });
    assert.deepEqual([timedOut, exit], [true, undefined]);
  });

  test("gets a signal although it reads none of its input, but not by way of another VM", async (context) => {
    const guests = await clientOf(agent, GuestService);
    const { commandId, send, next } = await start(guests, "far", "sleep 600", context.signal);
    for (let count = 0; count < 16; count++) send({ case: "stdin", value: Buffer.alloc(2 ** 20) });
    await guests.signalCommand({ vm: "wide", commandId, signal: "SIGKILL" });
    assert.equal(await codeOf(guests.signalCommand({ vm: "far", commandId, signal: "INT" })), "INVALID_ARGUMENT");
    await guests.signalCommand({ vm: "far", commandId, signal: "SIGINT" });
    assert.partialDeepStrictEqual(await next(), { case: "exit", value: { signal: "SIGINT" } });
  });

  test("belongs to the caller's trace, and is audited without its arguments", async () => {
    const traceId = "ab".repeat(16);
    const environment = { TRACEPARENT: `00-${traceId}-${"cd".repeat(8)}-01` };
    const { stdout } = await blixard(server, "vm exec far -- env secret-word", { environment });
    const traces = await clientOf(server, TelemetryService);
    const { spans } = await traces.getTrace({ subject: { case: "traceId", value: traceId } });
    const span = spans.find(({ name }) => name === "vm.exec");
    assert.match(stdout, new RegExp(`^TRACEPARENT=00-${traceId}-${span?.spanId}-0[13]$`, "m"));
    await waitFor("the audit event", () => /Exec far: accepted.*env/.test(server.output));
    assert.doesNotMatch(server.output + agent.output, /secret-word/);
  });

  test("runs with one request of plain JSON, and its output is limited", async () => {
    const { api, tokenFile = "" } = await server.endpoints();
    const headers = {
      "content-type": "application/json",
      authorization: `Bearer ${(await readFile(tokenFile, "utf8")).trim()}`,
    };
    const body = JSON.stringify({ vm: "far", command: { arguments: ["cat"] }, stdin: btoa("hello") });
    const response = await fetch(`http://${api.tcp.replace("http://", "")}/blixard.v1.GuestService/RunCommand`, {
      method: "POST",
      headers,
      body,
    });
    assert.deepEqual(await response.json(), { exit: {}, stdout: btoa("hello") });

    const large = join(server.directory, "large");
    await writeFile(large, Buffer.alloc(3 * 2 ** 20));
    await blixard(agent, `vm cp ${large} far:/tmp`);
    const guests = await clientOf(agent, GuestService);
    const { stdout, truncated } = await guests.runCommand({ vm: "far", command: { arguments: ["cat", "/tmp/large"] } });
    assert.deepEqual([stdout.length, truncated], [2 ** 20, true]);
  });

  test("that is not valid is refused, also on another node", async () => {
    const guests = await clientOf(agent, GuestService);
    const words = ["true"];
    for (const command of [
      {},
      { arguments: ["a\0b"] },
      { arguments: ["x".repeat(200_000)] },
      { arguments: words, user: "-a b" },
      { arguments: words, environment: { "A=B": "" } },
      { arguments: words, timeout: { seconds: -1n } },
    ]) {
      assert.equal(await codeOf(guests.runCommand({ vm: "far", command })), "INVALID_ARGUMENT");
    }
  });

  test("is one of 128 in a VM, delays no other call between the nodes, and ends with its call", async () => {
    const ended = new AbortController();
    const commands = [];
    // More than fit in one connection between two nodes.
    for (const vm of ["far", "far", "deep"]) {
      // One user may not have so many.
      const guests = await clientOf(vm === "far" ? server : agent, GuestService);
      commands.push(...(await Promise.all(Array.from({ length: 64 }, () => start(guests, vm, "cat", ended.signal)))));
    }
    assert.match((await blixard(agent, "vm exec far -- true")).stderr, /TOO_MANY_REQUESTS/);
    assert.equal((await blixard(agent, "vm get far")).exitCode, 0);
    for (const [index, { send }] of commands.entries()) send({ case: "stdin", value: Buffer.from(String(index)) });
    for (const [index, { next }] of commands.entries()) {
      assert.equal(Buffer.from((await next()).value as Uint8Array).toString(), String(index));
    }
    ended.abort();
    await waitFor("room for a command", async () => (await blixard(agent, "vm exec far -- true")).exitCode === 0);
  });
});

describe("vm cp", () => {
  test("copies a folder in and out, with its permissions, times and links", async () => {
    const [site, back] = [join(server.directory, "site"), join(server.directory, "back")];
    const content = randomBytes(700_000);
    await mkdir(join(site, "a b", "empty"), { recursive: true });
    await writeFile(join(site, "a b", "run"), content, { mode: 0o700 });
    await writeFile(join(site, "nothing"), "");
    await utimes(join(site, "nothing"), 1e9, 1e9);
    await symlink("a b/run", join(site, "link"));
    assert.deepEqual(await blixard(agent, `vm cp ${site} far:/tmp`), { exitCode: 0, stdout: "", stderr: "" });
    assert.deepEqual(await blixard(agent, `vm cp far:/tmp/site ${back}`), { exitCode: 0, stdout: "", stderr: "" });
    const names = async (folder: string) => (await readdir(folder, { recursive: true })).toSorted();
    assert.deepEqual(await names(back), await names(site));
    assert.ok(content.equals(await readFile(join(back, "link"))));
    assert.equal(await readlink(join(back, "link")), "a b/run");
    assert.equal((await stat(join(back, "a b", "run"))).mode & 0o777, 0o700);
    assert.equal((await stat(join(back, "nothing"))).mtimeMs, 1e12);
    assert.match((await blixard(agent, `vm cp far:/missing ${back}`)).stderr, /GUEST_FILE_NOT_FOUND/);
  });

  test("does not create a file whose content did not arrive completely", async () => {
    const guests = await clientOf(agent, GuestService);
    const messages = [
      { case: "start", value: { vm: "far", path: "/tmp/half" } },
      { case: "entry", value: {} },
      { case: "data", value: Buffer.from("half") },
    ];
    assert.equal(
      await codeOf(guests.writeFiles(Readable.from(messages.map((message) => ({ message }))))),
      "INVALID_ARGUMENT",
    );
    assert.equal(
      await codeOf(Array.fromAsync(guests.readFiles({ vm: "far", path: "/tmp/half" }))),
      "GUEST_FILE_NOT_FOUND",
    );
  });
});

describe("usage", () => {
  test("is shown for the VMs of all nodes, and for the nodes", async () => {
    await waitFor("all VMs", async () => (await blixard(agent, "vm top")).stdout.match(/ node-\d /g)?.length === 4);
    const { stdout, stderr } = await blixard(agent, "vm top --node node-2 --limit 2");
    assert.match(stdout, /^NAME +NODE +CPU .*MEMORY.*\ndeep +node-2 .*\nfar +node-2 .*\n$/);
    assert.match(stderr, /^1 more use less/);
    assert.match((await blixard(agent, "vm get far")).stdout, /^Memory in use +0 B on the host/m);
    assert.match((await blixard(agent, "node top --sort memory")).stdout, /^NODE .*(\nnode-\d .*iB.*){2}\n$/);
  });

  test("has a history with a point for each step", async () => {
    const usage = await clientOf(agent, UsageService);
    const { history } = await usage.getVmUsage({ vm: "far", history: { seconds: 3600n } });
    assert.deepEqual([history?.step?.seconds, history?.points.length], [60n, 60]);
    assert.equal(history?.points[0]?.memoryBytes, undefined);
    assert.ok(history?.points.some(({ memoryBytes }) => memoryBytes === 0));
    assert.equal(
      await codeOf(usage.getNodeUsage({ node: "node-2", history: { seconds: 367n * 86_400n } })),
      "INVALID_ARGUMENT",
    );
  });
});

test("a VM is deleted when its lifetime is over, unless it is protected, and a lifetime can be extended or removed", async () => {
  for (const name of ["brief", "extended"])
    await blixard(agent, `vm create ${name} --image demo --stopped --lifetime 1h`);
  assert.match((await blixard(agent, "vm get brief")).stdout, /^Lifetime +1h: it is deleted at 2\S+Z$/m);
  assert.match((await blixard(agent, "explain vm brief")).stdout, /Its lifetime ends at 2\S+Z, when it is deleted/);
  assert.equal((await blixard(agent, "vm update extended --lifetime 2h")).exitCode, 0);
  await blixard(agent, "vm create guarded --image demo --lifetime 1s --protect");
  await blixard(agent, "vm create forgotten --image demo --lifetime 1s");
  await waitFor("the deletion", async () => (await blixard(agent, "vm get forgotten")).stderr.includes("VM_NOT_FOUND"));
  assert.match(server.output, /VM forgotten is deleted, because its lifetime of 1s is over/);
  assert.match((await blixard(agent, "vm update brief --lifetime 1s")).stderr, /counts from the creation/);
  assert.match((await blixard(agent, "vm get extended")).stdout, /^Lifetime +2h: /m);
  assert.equal((await blixard(agent, "vm update extended --lifetime none")).stderr, "");
  assert.doesNotMatch((await blixard(agent, "vm get extended")).stdout, /^Lifetime/m);
  assert.match((await blixard(agent, "vm get guarded")).stdout, /^Wanted +running$[^]*kept while it is protected/m);
  await blixard(agent, "vm update guarded --unprotect");
  await waitFor("its deletion", async () => (await blixard(agent, "vm get guarded")).stderr.includes("VM_NOT_FOUND"));
  await blixard(agent, "vm delete brief extended --wait");
});

test("when a node stops, its commands end with an error, and lists name it", async (context) => {
  const command = await start(await clientOf(server, GuestService), "far", "sleep 600", context.signal);
  await agent.endDaemon();
  assert.match(await codeOf(command.next()), /SHUTTING_DOWN|NODE_UNREACHABLE|GUEST_STREAM_INTERRUPTED/);
  const { stdout, stderr } = await blixard(server, "vm top");
  assert.match(stdout, /\nnear .*\n$/);
  assert.equal(stderr, "warning: there are no figures from node-2\n");
});

test("a node keeps the history of usage across a restart", async () => {
  const usage = await clientOf(server, UsageService);
  async function countPoints(): Promise<number> {
    const { history } = await usage.getVmUsage({ vm: "near", history: { seconds: 900n } });
    return history?.points.filter(({ memoryBytes }) => memoryBytes !== undefined).length ?? 0;
  }
  await waitFor("three steps", async () => (await countPoints()) >= 3);
  await server.endDaemon();
  await server.startDaemon();
  assert.ok((await countPoints()) >= 3);
});
