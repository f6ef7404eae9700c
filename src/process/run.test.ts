import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it } from "node:test";
import { runCommand } from "./run.ts";

const shell = (script: string): { command: string; args: string[]; timeoutMs: number } => ({
  command: "/bin/sh",
  args: ["-c", script],
  timeoutMs: 30_000,
});

describe("runCommand", () => {
  it("returns the whole output even if this process is too busy to read it when the command ends", async () => {
    await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-run-"));
    const go = join(folder.path, "go");
    const result = runCommand(shell(`until [ -e ${go} ]; do sleep 0.01; done; echo late`));
    const block = (script: string): unknown => spawnSync("/bin/sh", ["-c", script]);
    // Node.js learns of all ended children when it handles the end of one, before it has read their last output.
    const other = spawn("/bin/sh", ["-c", "echo"]);
    other.stdout.once("data", () => block(`touch ${go}; sleep 0.3`));
    other.once("exit", () => setImmediate(() => block("sleep 0.7")));
    setImmediate(() => block("sleep 0.3"));
    assert.equal((await result).stdout, "late\n");
  });

  it("returns the whole output of a command that ends before its jail has reported its start", async () => {
    // It stands in for bubblewrap, with which this happens only on a busy host. Its init outlasts the command.
    const script = `sleep 1 >&- 2>&- 3>&- 4>&- &
      echo '"child-pid":' $! >&3
      until [ "$1" = -- ]; do shift; done; shift; exec "$@"`;
    const jail = { wrapper: ["/bin/sh", "-c", script, "sh"], sandbox: { args: ["--"], filter: undefined } };
    const sizes = [1, 150_000];
    const results = await Promise.all(sizes.map((size) => runCommand({ ...shell(`head -c ${size} /dev/zero`), jail })));
    assert.deepEqual(
      results.map(({ code, stdout }) => [code, stdout.length]),
      sizes.map((size) => [0, size]),
    );
  });

  it("returns output, errors and the exit code", async () => {
    const result = await runCommand({ ...shell("cat; echo oops >&2; exit 3"), input: "in" });
    const { code, stdout, stderr, timedOut } = result;
    assert.deepEqual(
      { code, stdout, stderr, timedOut },
      {
        code: 3,
        stdout: "in",
        stderr: "oops\n",
        timedOut: false,
      },
    );
  });

  it("kills a command that takes too long, and reports it", async () => {
    const result = await runCommand({ ...shell("exec sleep 600"), timeoutMs: 50 });
    assert.equal(result.timedOut, true);
    assert.equal(result.signal, "SIGKILL");
  });

  it("kills a command that never stops writing", async () => {
    await assert.rejects(runCommand({ ...shell("exec yes"), maximumOutputBytes: 1000 }), {
      code: "TOOL_FAILED",
      message: /wrote more than 1000 bytes/,
    });
  });

  it("ends when its caller cancels", async () => {
    const controller = new AbortController();
    const running = runCommand({ ...shell("exec sleep 600"), signal: controller.signal });
    controller.abort(new Error("no longer wanted"));
    await assert.rejects(running, { message: "no longer wanted" });
  });

  it("works with a command that does not read its input", async () => {
    const result = await runCommand({ ...shell("exit 0"), input: "x".repeat(500_000) });
    assert.equal(result.code, 0);
  });
});
