/** `npm run demo`: a cluster survives the loss of a node, and nothing of it is left behind. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { resolveRunDirectory } from "#config/paths.ts";
import { pidsMentioning } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const DEMO = join(import.meta.dirname, "../../scripts/demo.ts");

interface DemoRun {
  readonly exitCode: number | null;
  readonly output: string;
}

/** Runs the demo. When it prints `interruptAt`, it gets the signal of Ctrl-C. */
async function runDemo(args: readonly string[], interruptAt?: string): Promise<DemoRun> {
  const demo = spawn(process.execPath, [DEMO, ...args], { stdio: ["ignore", "pipe", "pipe"] });
  let output = "";
  let interrupted = false;
  const collect = (chunk: Buffer): void => {
    output += chunk.toString();
    if (interruptAt === undefined || interrupted || !output.includes(interruptAt)) return;
    interrupted = true;
    demo.kill("SIGINT");
  };
  demo.stdout.on("data", collect);
  demo.stderr.on("data", collect);
  await once(demo, "close");
  return { exitCode: demo.exitCode, output };
}

async function leavesNothing(output: string): Promise<void> {
  const directory = /with their data in (\S+)/.exec(output)?.[1] ?? "";
  assert.match(directory, /blixard-demo-/);
  assert.equal(existsSync(directory), false, "its directory is gone");
  // The kernel may still clean up after a process that was ended.
  await waitFor("the last process of the demo to be gone", async () => (await pidsMentioning(directory)).length === 0);
  for (const name of ["node-1", "node-2", "node-3"]) {
    assert.equal(existsSync(resolveRunDirectory(join(directory, name), {})), false, `${name} leaves no sockets`);
  }
}

test("the demo loses a node, keeps its service, shows how the VM restarts on another node, and ends by itself", async () => {
  const { exitCode, output } = await runDemo(["--once"]);
  assert.equal(exitCode, 0, output);
  const [before = "", after = ""] = output.split("kill -9");
  const lost = /unplug (node-\d)/.exec(before)?.[1] ?? "";
  assert.match(before, new RegExp(`^web-\\d +running +${lost} `, "m"));
  assert.equal(after.match(/^(web-\d|db) +running +node-\d /gm)?.length, 3, output);
  assert.doesNotMatch(after, new RegExp(`^web-\\d +running +${lost} `, "m"));
  for (const span of ["vm.place", "vm.start", "qemu.spawn", "guest.kernel", "guest.ready"]) {
    assert.ok(after.includes(span), span);
  }
  if (process.getuid?.() === 0) {
    assert.match(
      before,
      /^web-1 answers, and has asked db\nweb-2 answers, and has asked db$[^]*^web-1 can reach db:80$/m,
    );
    const [, failed, total] = /(\d+) of (\d+) requests failed/.exec(after) ?? [];
    // A request that the node had accepted is lost, and others may give up on a busy machine.
    assert.ok(Number(failed) <= Number(total) / 2, output);
  }
  assert.equal(after.match(/^blixard_\w+(\{.*\})? \S+$/gm)?.length, 8, output);
  await leavesNothing(output);
});

test("Ctrl-C ends all processes of the demo at any time", async () => {
  const { exitCode, output } = await runDemo([], "--join TOKEN");
  assert.equal(exitCode, 130, output);
  await leavesNothing(output);
});
