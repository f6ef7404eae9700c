/**
 * Commands and files reach a VM from another node, and from a machine that only has a login. The VM has no network. The
 * real ssh runs on the caller's machine.
 */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { importSshGuest, makeSshKey } from "#test/support/ssh-guest.ts";
import { DEADLINE_MS, waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

const LAUNCHER = resolve(import.meta.dirname, "../../bin/blixard");
/** Larger than all buffers on the way. */
const LARGE_BYTES = 3_000_000;

test("ssh, exec, cp and console reach a VM from another node and from a laptop", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const first = cluster.machine(1);
    await importSshGuest(first.node);
    const key = makeSshKey(first.node.directory, "ada@laptop");
    const options = ["--image", "cloud", "--ssh-key", `${key.path}.pub`, "--wait"];
    await first.node.json(["vm", "create", "web", ...options]);
    const [vm] = await first.vms();
    const [other] = cluster.others(cluster.machineOf(vm?.status?.nodeId ?? ""));
    assert.ok(other !== undefined);
    // Otherwise, the commands would use the agent that this guest gets, too.
    const identity = ["--ssh", "-i", key.path];

    const onNode = (words: readonly string[], input?: Buffer) =>
      callFrom(cluster, other, ["--data-dir", other.node.dataDirectory, ...words], {}, input);
    const remote = await onNode(["vm", "exec", "web", ...identity, "--", "sh", "-c", "id -un; echo oops >&2; exit 7"]);
    assert.deepEqual([remote.stdout.toString(), remote.exitCode], ["ada\n", 7], remote.stderr);
    assert.match(remote.stderr, /oops/);

    const home = join(first.node.directory, "laptop");
    const onLaptop = (words: readonly string[], input?: Buffer) =>
      callFrom(cluster, other, words, { HOME: home, XDG_CONFIG_HOME: join(home, ".config") }, input);
    const { stdout: token } = await first.node.cli(["cluster", "token", "create", "--role", "operator"]);
    const login = await onLaptop(["login", token.trim()]);
    assert.equal(login.exitCode, 0, login.stderr);

    const large = randomBytes(LARGE_BYTES);
    const sum = createHash("sha256").update(large).digest("hex");
    const counted = await onLaptop(["vm", "exec", "web", ...identity, "--", "sh", "-c", "tee copy | sha256sum"], large);
    assert.equal(counted.stdout.toString(), `${sum}  -\n`, counted.stderr);
    const back = await onLaptop(["vm", "exec", "web", ...identity, "--", "cat", "copy"]);
    assert.deepEqual([back.exitCode, back.stdout.length], [0, LARGE_BYTES], back.stderr);
    assert.ok(back.stdout.equals(large), "binary output arrives as it is");

    const page = join(first.node.directory, "page");
    await writeFile(page, "hello");
    assert.equal((await onLaptop(["vm", "cp", ...identity, page, "web:page"])).exitCode, 0);
    assert.equal((await onLaptop(["vm", "cp", ...identity, "web:page", `${page}.back`])).exitCode, 0);
    assert.equal(await readFile(`${page}.back`, "utf8"), "hello");

    await typesAtConsole(startFrom(cluster, other, ["vm", "console", "web"], { HOME: home }));
  }));

/** Waits until the shell on the console responds. */
async function typesAtConsole(child: ChildProcess): Promise<void> {
  let seen = "";
  child.stdout?.on("data", (chunk: Buffer) => (seen += chunk.toString()));
  child.stdin?.write("echo $((6 * 7))\n");
  await waitFor("an answer on the console", () => /^42\r?$/m.test(seen));
  child.kill("SIGINT");
  await once(child, "close");
}

/** Runs the CLI in the network of this machine. */
function startFrom(
  cluster: TestCluster,
  machine: ClusterMachine,
  words: readonly string[],
  environment: Readonly<Record<string, string>>,
): ChildProcess {
  const [program = "", ...args] = [...cluster.network.prefix(machine.number), LAUNCHER, ...words];
  return spawn(program, args, { env: { ...process.env, ...environment }, stdio: "pipe" });
}

async function callFrom(
  cluster: TestCluster,
  machine: ClusterMachine,
  words: readonly string[],
  environment: Readonly<Record<string, string>>,
  input: Buffer = Buffer.alloc(0),
) {
  const child = startFrom(cluster, machine, words, environment);
  const output: Buffer[] = [];
  let stderr = "";
  child.stdout?.on("data", (chunk: Buffer) => output.push(chunk));
  child.stderr?.on("data", (chunk: Buffer) => (stderr += chunk.toString()));
  child.stdin?.end(input);
  const deadline = setTimeout(() => child.kill("SIGKILL"), DEADLINE_MS);
  await once(child, "close");
  clearTimeout(deadline);
  return { exitCode: child.exitCode, stdout: Buffer.concat(output), stderr };
}
