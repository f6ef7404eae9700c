/** `npm run demo`: a cluster survives a bad version, a lost quorum and the loss of a node, and nothing of it is left behind. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { chmod, mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { test } from "node:test";
import { resolveRunDirectory } from "#config/paths.ts";
import { findTool } from "#process/find-tool.ts";
import { testTools } from "#test/support/qemu-scene.ts";
import { pidsMentioning } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const DEMO = join(import.meta.dirname, "../../scripts/demo.ts");

interface DemoRun {
  readonly exitCode: number | null;
  readonly output: string;
}

interface RunningDemo {
  readonly ended: Promise<DemoRun>;
  /** Resolves with the output so far. */
  prints(text: string): Promise<string>;
  interrupt(): void;
}

function startDemo(args: readonly string[], env = process.env): RunningDemo {
  // One pipe keeps stdout and stderr in the order in which a terminal shows them.
  const command = ["-c", 'exec "$@" 2>&1', "sh", process.execPath, DEMO, ...args];
  const demo = spawn("sh", command, { stdio: ["ignore", "pipe", "ignore"], env });
  let output = "";
  demo.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
  return {
    ended: once(demo, "close").then(() => ({ exitCode: demo.exitCode, output })),
    prints: (text) =>
      waitFor(`the demo to print ${text}`, () => {
        assert.equal(demo.exitCode, null, output);
        return output.includes(text) && output;
      }),
    interrupt: () => void demo.kill("SIGINT"),
  };
}

function directoryOf(output: string): string {
  return /with their data in (\S+)/.exec(output)?.[1] ?? "";
}

async function leavesNothing(output: string): Promise<void> {
  const directory = directoryOf(output);
  assert.match(directory, /blixard-demo-/);
  assert.equal(existsSync(directory), false, "its directory is gone");
  // The kernel may still clean up after a process that was ended.
  await waitFor("the last process of the demo to be gone", async () => (await pidsMentioning(directory)).length === 0);
  for (const name of ["node-1", "node-2", "node-3"]) {
    assert.equal(existsSync(resolveRunDirectory(join(directory, name), {})), false, `${name} leaves no sockets`);
  }
}

test("the demo rejects a bad version, loses its quorum and a node, keeps its service, and ends by itself", async () => {
  const { exitCode, output } = await startDemo(["--once"]).ended;
  assert.equal(exitCode, 0, output);
  assert.doesNotMatch(output, /has logged an error/);
  const [before = "", after = ""] = output.split("kill -9");
  const lost = /unplug (node-\d)/.exec(before)?.[1] ?? "";
  const memberOnLostNode = new RegExp(`^web-v1-\\w+ +running +group/web +${lost} `, "m");
  assert.match(before, memberOnLostNode);
  assert.equal(after.match(/^(web-v1-\w+ +running +group\/web|db +running) +node-\d /gm)?.length, 3, output);
  assert.doesNotMatch(after, memberOnLostNode);
  assert.match(before, /without a quorum, 0 of 3 guests were restarted(, and 0 of \d+ requests failed)?\n/);
  assert.match(after, new RegExp(`web-v1-\\w+ stopped serving on ${lost}$`, "m"));
  for (const span of ["vm.place", "vm.start", "qemu.spawn", "guest.kernel", "guest.ready"]) {
    assert.ok(after.includes(span), span);
  }
  if (process.getuid?.() === 0) {
    assert.match(before, /^(web-v1-\w+ answers, and has asked db\n){2}[^]*^web-v1-\w+ can reach db:80$/m);
    assert.match(before, /^── blixard trace get \w+\n[^]*\bdb +GET .*\n.* spent [\d.]+s in its own code/m);
    assert.match(before, /^Why +version 2 failed \d+ of \d+ requests[^]*the price is missing/m);
    const [, failed, total] = /(\d+) of (\d+) requests failed/.exec(after) ?? [];
    // A request that the node had accepted is lost, and others may give up on a busy machine.
    assert.ok(Number(failed) <= Number(total) / 2, output);
  }
  assert.equal(after.match(/^blixard_\w+(\{.*\})? \S+$/gm)?.length, 8, output);
  await leavesNothing(output);
});

test("Ctrl-C ends all processes of the demo at any time", async () => {
  const demo = startDemo([]);
  await demo.prints("--join TOKEN");
  demo.interrupt();
  const { exitCode, output } = await demo.ended;
  assert.equal(exitCode, 130, output);
  await leavesNothing(output);
});

test("a VM that cannot start ends the demo with the reason and the hint of `vm get`", async () => {
  await using tools = await mkdtempDisposable(join(tmpdir(), "blixard-tools-"));
  const qemu = join(tools.path, "qemu-system-x86_64");
  const script = `#!/bin/sh
case "$*" in *-kernel*) echo "qemu: this host refuses all guests" >&2; exit 1 ;; esac
exec ${findTool("qemu-system-x86_64", testTools)} "$@"
`;
  await writeFile(qemu, script);
  // Guests have users of their own.
  await Promise.all([chmod(qemu, 0o755), chmod(tools.path, 0o755)]);
  const env = { ...process.env, PATH: [tools.path, testTools.path].join(delimiter) };
  const { exitCode, output } = await startDemo(["--once"], env).ended;
  assert.equal(exitCode, 1, output);
  assert.match(output, /── blixard vm get \S+\n[^]*this host refuses all guests[^]*^demo: \S+ does not start/m);
  assert.match(output, /shows all of QEMU's output/, "the hint");
  await leavesNothing(output);
});

test("a node that dies ends the demo with its output", async () => {
  const demo = startDemo(["--once"]);
  const directory = directoryOf(await demo.prints("--join TOKEN"));
  const [daemon = assert.fail("node-1 runs")] = await pidsMentioning(join(directory, "node-1.toml"));
  process.kill(daemon, "SIGKILL");
  const { exitCode, output } = await demo.ended;
  assert.equal(exitCode, 1, output);
  assert.match(output, /^demo: node-1 ended with SIGKILL:\n[^]* ready in /m);
  await leavesNothing(output);
});
