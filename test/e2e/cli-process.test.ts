/** The CLI as a process, started by its launcher: pipes, signals, terminals, shells. */
import assert from "node:assert/strict";
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http2";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { completionScripts, shells } from "#cli/completion/scripts.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { type CreateVmRequest, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { fakeVm, runningVm } from "#test/support/fake-vm.ts";
import { waitFor } from "#test/support/wait-for.ts";

const LAUNCHER = resolve(import.meta.dirname, "../../bin/blixard");
const exec = promisify(execFile);

interface Running {
  readonly child: ChildProcess;
  output(): string;
  errors(): string;
  /** The exit code, or the signal that ended it. */
  readonly ended: Promise<number | string>;
}

function start(node: FakeNode, command: string, args: readonly string[], input: "ignore" | "pipe" = "ignore"): Running {
  const child = spawn(command, args, { env: { ...process.env, ...node.environment }, stdio: [input, "pipe", "pipe"] });
  let [output, errors] = ["", ""];
  child.stdout?.on("data", (chunk: Buffer) => (output += chunk.toString()));
  child.stderr?.on("data", (chunk: Buffer) => (errors += chunk.toString()));
  const ended = once(child, "close").then(() => child.exitCode ?? child.signalCode ?? "?");
  return { child, output: () => output, errors: () => errors, ended };
}

test("a command whose reader has ended prints no error, and exits with 141 like other programs", async () => {
  await using node = await FakeNode.start({
    vms: {
      async *readVmLog(_request, { signal }) {
        while (!signal.aborted) yield { data: Buffer.from("line\n".repeat(1000)) };
      },
    },
  });
  const { ended, output, errors } = start(node, "bash", [
    "-c",
    `"${LAUNCHER}" vm logs web -f | head -n 2; echo "\${PIPESTATUS[0]}"`,
  ]);
  assert.equal(await ended, 0);
  assert.equal(output(), "line\nline\n141\n");
  assert.equal(errors(), "");
});

test("a snapshot that a full disk takes only in part is an error", async () => {
  await using node = await FakeNode.start({
    cluster: {
      async *saveSnapshot() {
        yield { data: Buffer.alloc(3 * 2 ** 20) };
      },
    },
  });
  const save = `ulimit -f 2048; "${LAUNCHER}" cluster snapshot - >"${node.directory}/saved"`;
  const { ended, errors } = start(node, "bash", ["-c", save]);
  assert.notEqual(await ended, 0);
  assert.match(errors(), /file too large/);
});

test("a command that waits for something that can never happen says so, and does not exit with 0", async () => {
  const io = resolve(import.meta.dirname, "../../src/cli/io.ts");
  const program = `void new Promise(() => {}).then((await import("${io}")).createProcessIo().exit);`;
  await assert.rejects(exec(process.execPath, ["--input-type=module", "-e", program]), {
    code: 3,
    stderr: /^error: the command ended before it was done \(INTERNAL\)/,
  });
});

test("a VM can be described on standard input", async () => {
  const vcpus: number[] = [];
  const createVm = ({ spec }: CreateVmRequest) => {
    vcpus.push(spec?.vcpus ?? 0);
    return { vm: runningVm };
  };
  await using node = await FakeNode.start({ vms: { createVm } });
  const file = String.raw`[[vm]]\nname = 'web'\nimage = 'debian'\nvcpus = 3`;
  const { ended, errors } = start(node, "bash", ["-c", `printf "${file}" | "${LAUNCHER}" vm create -f -`]);
  assert.equal(await ended, 0, errors());
  assert.deepEqual(vcpus, [3]);
});

test("user data and SSH keys can come from other programs", async () => {
  const specs: CreateVmRequest["spec"][] = [];
  const createVm = ({ spec }: CreateVmRequest) => {
    specs.push(spec);
    return { vm: runningVm };
  };
  await using node = await FakeNode.start({ vms: { createVm } });
  const key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIKKvQfcPD3QyNmDpTo5WX0lVrXbVvXnZmtO1Lk0vC5nT ada";
  const create = `"${LAUNCHER}" vm create web --image debian --user-data - --ssh-key <(echo "${key}")`;
  const { ended, errors } = start(node, "bash", ["-c", `{ echo "#cloud-config"; echo "{}"; } | ${create}`]);
  assert.equal(await ended, 0, errors());
  assert.deepEqual([specs[0]?.userData, specs[0]?.sshKeys], ["#cloud-config\n{}", [key]]);
});

test("the standard input may be a socket, as programs in Node.js pass it", async () => {
  const specs: CreateVmRequest["spec"][] = [];
  const createVm = ({ spec }: CreateVmRequest) => {
    specs.push(spec);
    return { vm: runningVm };
  };
  await using node = await FakeNode.start({ vms: { createVm } });
  for (const [args, input] of [
    [["-f", "-"], `[[vm]]\nimage = "debian"\nuser_data = "#!/bin/sh"`],
    [["--image", "debian", "--user-data", "-"], "#!/bin/sh\n"],
  ] as const) {
    const { child, ended, errors } = start(node, LAUNCHER, ["vm", "create", "web", ...args], "pipe");
    child.stdin?.end(input);
    assert.equal(await ended, 0, errors());
    assert.equal(specs.pop()?.userData, "#!/bin/sh");
  }
});

test("an empty description on standard input is noticed at once", async () => {
  await using node = await FakeNode.start({});
  const { ended, errors } = start(node, "bash", ["-c", `true | "${LAUNCHER}" vm create -f -`]);
  assert.equal(await ended, 2);
  assert.match(errors(), /must declare one VM/);
});

for (const signal of ["SIGINT", "SIGTERM"] as const) {
  test(`${signal} ends a waiting command with exit code 130 and without output`, async () => {
    await using node = await FakeNode.start({
      vms: {
        async *watchVms(_request, context) {
          yield { event: { case: "changed", value: runningVm } };
          await new Promise((ended) => context.signal.addEventListener("abort", ended, { once: true }));
        },
      },
    });
    const { child, ended, output, errors } = start(node, LAUNCHER, ["vm", "watch"]);
    await waitFor("the first line", () => output().includes("web is running"));
    child.kill(signal);
    assert.equal(await ended, 130);
    assert.equal(errors(), "");
  });
}

test("Ctrl-C works while a node accepts calls but never responds", async () => {
  await using node = await FakeNode.start({
    vms: {
      listVms: (_request, { signal }) =>
        new Promise((answer) => signal.addEventListener("abort", () => answer({}), { once: true })),
    },
  });
  const { child, ended } = start(node, LAUNCHER, ["vm", "list"]);
  await waitFor("the call", () => node.calls.length > 0);
  child.kill("SIGINT");
  assert.equal(await ended, 130);
});

test("another program at the node's address causes an error, not a crash", async () => {
  await using node = await FakeNode.start({});
  const server = createServer((_request, response) => response.end("hello"));
  const socket = join(node.directory, "other.sock");
  server.listen(socket);
  await once(server, "listening");
  const { ended, errors } = start(node, LAUNCHER, ["vm", "list", "--endpoint", `unix:${socket}`]);
  assert.equal(await ended, 3);
  server.close();
  assert.match(errors(), /^error: /);
  assert.doesNotMatch(errors(), /\n\s+at .*:\d+:\d+/);
});

test("on a terminal, tables have colours, and long reasons are cut to its width, or to 80 if it does not know it", async () => {
  const message = "node-1 has 512 MiB of 1024 MiB of memory free, 2048 MiB are needed";
  const waiting = fakeVm({ name: "worker", status: { state: VmState.PENDING, message } });
  await using node = await FakeNode.start({ vms: { listVms: () => ({ vms: [runningVm, waiting] }) } });
  for (const [columns, width] of [
    [90, 90],
    [0, 80],
  ] as const) {
    const list = `stty cols ${columns}; "${LAUNCHER}" vm list`;
    const { ended, output } = start(node, "script", ["-qec", list, "/dev/null"]);
    assert.equal(await ended, 0);
    assert.match(output(), /\u001B\[32mrunning/);
    const lines = output()
      .replaceAll(/\u001B\[\d+m/g, "")
      .split(/\r?\n/);
    assert.equal(Math.max(...lines.map(({ length }) => length)), width, lines.join("\n"));
  }
});

test("the console forwards every key, including Ctrl-C, and Ctrl-] ends it", async () => {
  const typed: number[] = [];
  await using node = await FakeNode.start({
    vms: {
      async *attachVmConsole(requests, { signal }) {
        yield { output: Buffer.from("login: ") };
        for await (const { message } of requests) {
          if (message.case === "input") typed.push(...message.value);
          if (typed.at(-1) === 3) yield { output: Buffer.from("^C seen") };
        }
        await new Promise((ended) => signal.addEventListener("abort", ended, { once: true }));
      },
    },
  });
  const { child, ended, output } = start(
    node,
    "script",
    ["-qec", `"${LAUNCHER}" vm console web; stty -a`, "/dev/null"],
    "pipe",
  );
  await waitFor("the prompt", () => output().includes("login: "));
  child.stdin?.write("a\u0003");
  await waitFor("Ctrl-C in the guest", () => output().includes("^C seen"));
  child.stdin?.write("\u001D");
  await ended;
  assert.deepEqual(typed, [0x61, 3]);
  assert.match(output(), /Detached\./);
  assert.match(output(), /(?<!-)icanon/, "the terminal is as it was");
});

test("Ctrl-C ends a console that reads from a pipe, even if the pipe stays open", async () => {
  await using node = await FakeNode.start({
    vms: {
      async *attachVmConsole(_requests, { signal }) {
        yield { output: Buffer.from("login: ") };
        await new Promise((ended) => signal.addEventListener("abort", ended, { once: true }));
      },
    },
  });
  const { child, ended, output } = start(node, LAUNCHER, ["vm", "console", "web"], "pipe");
  await waitFor("the prompt", () => output().includes("login: "));
  child.kill("SIGINT");
  assert.equal(await ended, 130);
});

test("bash completes nouns, verbs, options, values and names of VMs", async () => {
  await using node = await FakeNode.start({ vms: { listVms: () => ({ vms: [{ name: "web" }, { name: "worker" }] }) } });
  // Runs the registered completion function like bash, and prints its suggestions.
  const harness = `
    blixard() { "${LAUNCHER}" "$@"; }
    eval "$(blixard completion bash)"
    try() {
      COMP_LINE="$1"; COMP_POINT=\${#COMP_LINE}
      # As readline splits it: "=" is a word of its own.
      read -r -a COMP_WORDS <<<"\${1//=/ = }"
      [[ "$1" == *[[:space:]=] ]] && COMP_WORDS+=("")
      COMP_CWORD=$((\${#COMP_WORDS[@]} - 1))
      _blixard
      echo "\${COMPREPLY[*]}"
    }
    try "blixard vm"
    try "blixard vm re"
    try "blixard vm create --mem"
    try "blixard vm get w"
    try "blixard vm create x --restart on"
    try "blixard vm create x --restart=al"
    try "blixard vm nonsense "
    try "blixard config check ${node.directory}/r"
  `;
  const { stdout } = await exec("bash", ["-c", harness], { env: { ...process.env, ...node.environment } });
  const run = join(node.directory, "run");
  assert.deepEqual(stdout.trimEnd().split("\n"), [
    "vm",
    "restart renew-kernel resume",
    "--memory",
    "web worker",
    "on-failure",
    "always",
    "",
    run,
  ]);
});

for (const shell of shells) {
  test(`the completion script for ${shell} is valid`, async () => {
    await exec(shell, ["-n", "-c", completionScripts[shell]]);
  });
}

test("the CLI works from any directory and through a link", async () => {
  await using node = await FakeNode.start({ vms: { listVms: () => ({ vms: [runningVm] }) } });
  const link = join(node.directory, "blx");
  await exec("ln", ["-s", LAUNCHER, link]);
  const { stdout } = await exec(link, ["vm", "list", "-o", "json"], {
    cwd: "/",
    env: { ...process.env, ...node.environment },
  });
  assert.equal(JSON.parse(stdout).vms[0].name, "web");
});
