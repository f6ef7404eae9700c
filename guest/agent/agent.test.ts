/** The agent as a process on this machine, with the node's end of the channel. test/e2e has real guests. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { type AddressInfo, connect, createServer } from "node:net";
import { join } from "node:path";
import { buffer, text } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";
import { succeeds } from "#base/waiting.ts";
import { helloLine, POWER_OFF_LINE } from "#runtime/qemu/channel/frames.ts";
import type { AgentLink } from "#runtime/qemu/guest/agent-link.ts";
import { agentBuildSum, agentProgram } from "#runtime/qemu/seed/agent-program.ts";
import { freePort } from "#test/support/free-port.ts";
import { contentOf, firstLineOf, outputOf, piecesOf, resultOf, startScript } from "#test/support/guest-commands.ts";
import { anInstanceNote } from "#test/support/instance-note.ts";
import { greetAgent, linkTo, type NativeAgent, startNativeAgent } from "#test/support/native-agent.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { sumOfBuild } from "./build.ts";

const never = new AbortController().signal;
const isInterrupted = { code: "GUEST_STREAM_INTERRUPTED" };
const HOOKS = `case $1 in
describe-ssh) printf 'user=ada ssh-ed25519=AAAA' ;;
serve-ssh) [ -S /dev/stdin ] && exec tr a-z A-Z ;;
power-off) echo "$2" >powered-off ;;
esac`;

let agent: NativeAgent;
let guest: AgentLink;
let port: number;

before(async () => {
  port = await freePort();
  agent = await startNativeAgent({ hooks: HOOKS, settings: [`telemetry=${port}`] });
  guest = linkTo(agent.stream).link;
});

after(() => agent[Symbol.asyncDispose]());

async function isAlive(pid: string): Promise<boolean> {
  return /^State:\s+[^Z\s]/m.test(await readFile(`/proc/${pid}/status`, "utf8").catch(() => ""));
}

const untilEnded = (pid: string): Promise<unknown> => waitFor(`the end of ${pid}`, async () => !(await isAlive(pid)));

test("the agent that guests and these tests get was built after the last change of its sources", () => {
  const sum = sumOfBuild(Buffer.from(agentProgram, "base64"));
  assert.equal(sum, agentBuildSum, "run `node_modules/.bin/node guest/agent/build.ts`");
});

test("a probe gets the first line of an answer that does not end, and says why a port refuses it", async () => {
  const server = createServer((socket) => socket.pipe(socket)).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port: echo } = server.address() as AddressInfo;
  assert.equal(await guest.probe({ port: echo, request: "first\r\nsecond\r\n" }, never), "first");
  assert.equal(await guest.probe({ port: echo, request: "" }, never), "");
  await assert.rejects(guest.probe({ port: echo, request: "no line" }, AbortSignal.timeout(100)));
  // This also waits until the agent has closed all three connections.
  await server[Symbol.asyncDispose]();
  await assert.rejects(guest.probe({ port: echo, request: "" }, never), /port \d+: connection refused/);
});

test("a connection to a port carries every byte in both directions, which end one by one", async () => {
  const server = createServer({ allowHalfOpen: true }, (socket) => socket.pipe(socket)).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port: echo } = server.address() as AddressInfo;
  const sent = randomBytes(2 ** 20);
  assert.deepEqual(await buffer((await guest.connectPort(echo, never)).end(sent)), sent);
  await server[Symbol.asyncDispose]();
  await assert.rejects(guest.connectPort(echo, never), /port \d+: connection refused/);
});

describe("a command", () => {
  test("has its arguments as they are, two outputs and an exit code", async () => {
    const argv = ["sh", "-c", 'printf "[%s]" "$@"; echo wrong >&2; exit 137', "sh", "a b", "", "$HOME", "ü\n"];
    assert.deepEqual(await resultOf(await guest.run({ argv }, never)), {
      stdout: "[a b][][$HOME][ü\n]",
      stderr: "wrong\n",
      exit: { kind: "exited", code: 137 },
    });
  });

  test("has the guest's directory and variables, unless it brings its own", async () => {
    assert.equal(await outputOf(guest, "pwd; echo $FROM"), `${agent.directory}\nimage\n`);
    const own = { directory: "/", environment: { FROM: "user", EMPTY: "" } };
    assert.equal(await outputOf(guest, "pwd; env | grep ^FROM=; echo ${EMPTY-unset}", own), "/\nFROM=user\n\n");
  });

  test("inherits no descriptor, and no blocked or ignored signal", async () => {
    const status = await resultOf(await guest.run({ argv: ["grep", "^Sig[BI]", "/proc/self/status"] }, never));
    assert.match(status.stdout, /^SigBlk:\s+0+\nSigIgn:\s+0+\n$/);
    assert.equal(await outputOf(guest, "ls /proc/$$/fd; :"), "0\n1\n2\n");
  });

  test("that cannot start says why", async () => {
    const codeOf = async (program: string) => (await resultOf(await guest.run({ argv: [program] }, never))).exit;
    assert.deepEqual(await codeOf("no-such-program"), { kind: "exited", code: 127 });
    assert.deepEqual(await codeOf("./defaults"), { kind: "exited", code: 126 });
    await assert.rejects(startScript(guest, "", { user: "no-such-user" }), /no-such-user: the guest has no such user/);
    await assert.rejects(startScript(guest, "", { directory: "gone" }), { code: "GUEST_FILE_NOT_FOUND" });
    await assert.rejects(startScript(guest, "a\0b"), { code: "INVALID_ARGUMENT" });
    await assert.rejects(startScript(guest, "x".repeat(2 ** 17)), { code: "REQUEST_TOO_LARGE" });
    assert.equal((await outputOf(guest, `echo ${"x".repeat(130_000)}`)).length, 130_001);
  });

  test("gets any bytes as its input, also the lines of the protocol", async () => {
    const lines = Buffer.from(`${helloLine("0".repeat(32))}${POWER_OFF_LINE}\n`);
    const input = Buffer.concat([lines, randomBytes(3 * 2 ** 20), lines]);
    const command = await guest.run({ argv: ["cat"] }, never);
    command.stdin.end(input);
    assert.ok(input.equals(await buffer(command.stdout)));
    assert.ok(!existsSync(join(agent.directory, "powered-off")));
  });

  test("whose output nobody reads, or that reads no input, holds up no other", async () => {
    using unread = await guest.run({ argv: ["yes"] }, never);
    using deaf = await guest.run({ argv: ["sleep", "1000"] }, never);
    deaf.stdin.write(Buffer.alloc(2 ** 22));
    await waitFor("a full window", () => unread.stdout.readableLength > 2 ** 16);
    for (let round = 0; round < 5; round++) assert.equal(await outputOf(guest, "echo other"), "other\n");
    assert.ok(unread.stdout.readableLength <= 2 ** 18, "the node holds only a window of it");
  });

  test("gets signals, and ending it ends what it started", async () => {
    const signalled = await startScript(guest, "trap '' TERM; sleep 1000 & trap - TERM; echo $!; wait");
    const stubborn = await firstLineOf(signalled);
    signalled.kill(15);
    assert.deepEqual(await signalled.exit, { kind: "killed", signal: 15 });
    await untilEnded(stubborn);

    const leave = new AbortController();
    const left = await guest.run({ argv: ["sh", "-c", "sleep 1000 & echo $!; wait"] }, leave.signal);
    const child = await firstLineOf(left);
    leave.abort(new Error("the caller has left"));
    await assert.rejects(left.exit, /the caller has left/);
    await untilEnded(child);
  });

  test("that ends by itself may leave a program in the background, and does not wait for it", async () => {
    const pid = (await outputOf(guest, "sleep 1000 & echo $!")).trim();
    assert.ok(await isAlive(pid));
    process.kill(Number(pid));
    assert.match(await outputOf(guest, "echo first; yes &"), /^first\n/);
  });

  test("has a terminal that follows the user's, in which Ctrl-C interrupts it", async () => {
    const terminal = { columns: 101, rows: 33 };
    const command = await startScript(guest, "stty size; read line; stty size >&2; exec sleep 1000", { terminal });
    let seen = "";
    command.stdout.on("data", (chunk: Buffer) => (seen += chunk.toString()));
    await waitFor("its size", () => seen.includes("33 101"));
    command.resize({ columns: 50, rows: 20 });
    command.stdin.write("\n");
    await waitFor("its new size", () => seen.includes("20 50"));
    command.stdin.write("\u0003");
    assert.deepEqual(await command.exit, { kind: "killed", signal: 2 });
  });

  test("is refused while 128 run, until one ends", async () => {
    const start = () => guest.run({ argv: ["cat"] }, never);
    const commands = await Promise.all(Array.from({ length: 128 }, start));
    await assert.rejects(start(), { code: "TOO_MANY_REQUESTS" });
    for (const [index, { stdin }] of commands.entries()) stdin.end(String(index));
    const outputs = (await Promise.all(commands.map(resultOf))).map(({ stdout }) => Number(stdout));
    assert.deepEqual(outputs, [...commands.keys()]);
    await outputOf(guest, "true");
  });

  test("ends with an error and is killed when another session begins", async () => {
    const command = await startScript(guest, "echo $$; exec sleep 1000");
    const pid = await firstLineOf(command);
    guest.restart("a test");
    await assert.rejects(command.exit, isInterrupted);
    await untilEnded(pid);
    assert.equal(await outputOf(guest, "echo next"), "next\n");
  });
});

describe("a file", () => {
  test("whose folder takes no new files is unchanged after a broken write", async () => {
    await outputOf(guest, "mkdir fixed; echo old >fixed/file; chmod 555 fixed");
    async function* broken(): AsyncGenerator<Uint8Array> {
      // This is more than the channel buffers, so the agent has read most of it.
      yield* piecesOf(randomBytes(8 * 2 ** 20));
      throw new Error("the source has failed");
    }
    await assert.rejects(guest.files().write("fixed/file", broken(), {}, never), /the source has failed/);
    assert.equal(await outputOf(guest, "chmod 755 fixed; head -c 9 fixed/file"), "old\n");
  });

  test("is written and read with its mode, which it keeps when it is replaced", async () => {
    const [files, content] = [guest.files(), randomBytes(1_000_003)];
    await files.write("data", piecesOf(content), { mode: 0o751, modifiedTimeMs: 1_500_000_000_123 }, never);
    assert.equal((await files.stat("data", never)).modifiedTimeMs, 1_500_000_000_123);
    assert.ok(content.equals(await contentOf(guest, "data")));
    await files.write("data", piecesOf(Buffer.alloc(0)), {}, never);
    assert.partialDeepStrictEqual(await files.stat("data", never), { kind: "file", mode: 0o751, sizeBytes: 0 });
  });

  test("stays as it was if its content or its session breaks", async () => {
    await guest.files().makeDirectory("kept", 0o755, never);
    await guest.files().write("kept/file", piecesOf(Buffer.from("old")), {}, never);
    await outputOf(guest, "ln kept/file other-name");
    const names = (): Promise<string[]> => readdir(join(agent.directory, "kept"));
    async function* until(breaks: () => void): AsyncGenerator<Uint8Array> {
      yield* piecesOf(randomBytes(500_000));
      // The stream takes this much before the agent has read any of it.
      await waitFor("the temporary file", async () => (await names()).length === 2);
      breaks();
    }
    for (const [breaks, error] of [
      [() => assert.fail("the source has failed"), /the source has failed/],
      [() => guest.restart("a test"), isInterrupted],
    ] as const) {
      await assert.rejects(guest.files().write("kept/file", until(breaks), {}, never), error);
      await waitFor("the temporary file to be removed", async () => (await names()).length === 1);
      assert.equal(String(await contentOf(guest, "kept/file")), "old");
    }
  });

  test("is written as cp would write it", async () => {
    await outputOf(guest, "mkdir cp; echo new >cp/new");
    const scenes = [
      "mv file name",
      "ln -s file name",
      "mkdir a; ln -s ../file a/link; ln -s a/link name",
      "ln -s missing name",
      "ln -s name name",
      "ln -s /dev/null name",
      "ln file name",
      "mv file name; chmod 444 name",
      "mv file name; chmod 555 .",
    ];
    const state = "find . ! -type d -printf '%p %y %m %n %l\\n' | sort; cat file name 2>&1; chmod 755 .";
    for (const [index, scene] of scenes.entries()) {
      const [ours, theirs] = [`cp/ours-${index}`, `cp/theirs-${index}`];
      for (const folder of [ours, theirs])
        await outputOf(guest, `mkdir ${folder}; cd ${folder}; echo the old one >file; chmod 640 file; ${scene}`);
      const written = guest
        .files()
        .write(`${ours}/name`, piecesOf(Buffer.from("new\n")), { mode: 0o644, keepsMode: true }, never);
      const code = (await succeeds(written)) ? 0 : 1;
      assert.equal(
        await outputOf(guest, `cd ${ours}; echo ${code}; ${state}`),
        await outputOf(guest, `cd ${theirs}; cp ../new name 2>/dev/null; echo $?; ${state}`),
        scene,
      );
    }
  });

  test("is listed with directories and links, which are created without tools", async () => {
    const files = guest.files();
    await files.makeDirectory("tree/a b/", 0o770, never);
    await files.makeDirectory("tree/a b", 0o700, never);
    for (const target of ["first", "../nowhere"]) await files.makeLink("tree/link\n", target, never);
    const entries = (await Array.fromAsync(files.list("tree", never))).toSorted((a, b) => (a.name < b.name ? -1 : 1));
    assert.deepEqual(
      entries.map(({ name, kind, mode, target }) => [name, kind, mode, target]),
      [
        ["a b", "directory", 0o770, undefined],
        ["link\n", "link", 0o777, "../nowhere"],
      ],
    );
    await outputOf(guest, "mkdir many && cd many && seq -f 'a-long-name-%g' 3000 | xargs touch");
    assert.equal((await Array.fromAsync(files.list("many", never))).length, 3000);
  });

  test("that leads to standard output, as the logs of many images do, takes any amount", async () => {
    for (const path of ["/dev/stdout", "/dev/stderr"])
      await guest.files().write(path, piecesOf(Buffer.alloc(3_000_000)), {}, AbortSignal.timeout(30_000));
  });

  test("that cannot be examined does not spoil the list of its directory", async () => {
    await outputOf(guest, "mkdir closed; touch closed/one closed/two; chmod 444 closed");
    const entries = await Array.fromAsync(guest.files().list("closed", never));
    await outputOf(guest, "chmod 755 closed");
    assert.deepEqual(entries.map(({ name }) => name).toSorted(), ["one", "two"]);
    for (const { problem = "" } of entries) assert.match(problem, /cannot examine/);
  });

  test("that cannot be used says why", async () => {
    const write = (path: string) => guest.files().write(path, piecesOf(randomBytes(2 ** 20)), {}, never);
    await assert.rejects(contentOf(guest, "gone"), { code: "GUEST_FILE_NOT_FOUND", message: /^gone: no such file/ });
    await assert.rejects(write("gone/file"), { code: "GUEST_FILE_NOT_FOUND" });
    await assert.rejects(write("/file"), { code: "GUEST_REQUEST_FAILED", message: "/file: permission denied" });
    await assert.rejects(write("."), /directory/);
    await assert.rejects(write("/dev/full"), /no space left/);
    await assert.rejects(contentOf(guest, "."), /directory/);
    await assert.rejects(guest.files().makeDirectory("defaults", 0o755, never), /not a directory/);
  });
});

test("connections to a telemetry port wait for the node, and then carry bytes in both directions, 64 at once", async () => {
  const first = connect(port, "127.0.0.1");
  const request = randomBytes(2 ** 20);
  first.end(request);
  let open = 0;
  guest.acceptTelemetry((connection) => {
    open++;
    connection.on("error", () => {}).once("close", () => open--);
    connection.pipe(connection);
  });
  assert.ok(request.equals(await buffer(first)));

  const clients = Array.from({ length: 65 }, () => connect(port, "127.0.0.1"));
  await waitFor("64 connections", () => open === 64);
  await outputOf(guest, "sleep 0.1");
  assert.equal(open, 64);
  const answers = await Promise.all(clients.map((client, index) => text(client.end(String(index)))));
  assert.deepEqual(answers.map(Number), [...clients.keys()]);
});

test("the agent remembers for later sessions that a program has sent telemetry", async () => {
  const ownPort = await freePort();
  await using own = await startNativeAgent({ settings: [`telemetry=${ownPort}`] });
  const { session } = await greetAgent(own.stream);
  const readMark = async () => (await session.open({ kind: "request", words: ["status"] }).result)[2];
  assert.equal(await readMark(), "");
  const program = connect(ownPort, "127.0.0.1").on("error", () => {});
  await session.open({ kind: "connection", words: ["accept"] }).started;
  program.destroy();
  assert.equal(await readMark(), "telemetry");
});

test("ssh begins with the guest's user and keys, and its server gets a socket", async () => {
  await using ssh = await guest.ssh(never);
  const output = ssh.output[Symbol.asyncIterator]();
  assert.equal(String((await output.next()).value), "blixard-ssh 1 user=ada ssh-ed25519=AAAA\r\n");
  await ssh.write(Buffer.from("a".repeat(20_000)));
  assert.match(String((await output.next()).value), /^A+$/);
});

test("the guest's own name is the first line of its hosts, and localhost stays on the loopback", async () => {
  await writeFile(join(agent.directory, "original"), "192.0.2.1 partner");
  await outputOf(guest, "cp original hosts");
  for (const [words, line] of [
    ["db 10.1.0.2 shop.internal", "10.1.0.2 db.shop.internal db"],
    ["mx.example.com '' shop.internal", "10.1.0.2 mx.example.com mx"],
    ["localhost 10.1.0.3 ''", "127.0.0.1 localhost"],
  ]) {
    const hosts = await outputOf(guest, `./agent name hosts ${words} && cat hosts`);
    assert.equal(hosts.replace(/ #.*/, "").trim(), `${line}\n192.0.2.1 partner`);
  }
});

test("the figures are those of the machine", async () => {
  const { memory, load } = await guest.figures(never);
  assert.equal(memory.totalBytes, Number(/\d+/.exec(await readFile("/proc/meminfo", "utf8"))) * 1024);
  assert.ok(memory.availableBytes > 0 && load.every((average) => average >= 0));
  assert.equal(`${guest.bootId}\n`, await readFile("/proc/sys/kernel/random/boot_id", "utf8"));
});

test("a guest is ready when its hook says so, and powers off for the guardian in the middle of a frame", async () => {
  const hooks = `[ $1 != await-ready ] || { until [ -e go ]; do sleep 0.01; done; echo init=1 >ready; }\n${HOOKS}`;
  await using booting = await startNativeAgent({ hooks });
  const note = anInstanceNote({ mayReport: true });
  const { link, reports } = linkTo(booting.stream, { note, readiness: { isReady: false } });
  await waitFor("ssh", () => reports.includes("ssh"));
  await outputOf(link, "true");
  assert.deepEqual(reports, ["ssh"]);
  await writeFile(join(booting.directory, "go"), "");
  await waitFor("the report", () => reports.includes("ready"));

  booting.stream.write(Buffer.from("030000000100000000100000", "hex"));
  booting.stream.write(`${POWER_OFF_LINE}\n`);
  await waitFor("the hook", () => existsSync(join(booting.directory, "powered-off")));
});
