import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { resolve } from "node:path";
import { test } from "node:test";

/** Runs a shell script in place of a command, as `blixard vm exec` runs ssh. */
function pipeFrom(script: string, reader: string) {
  const code = `
    import { createProcessIo } from ${JSON.stringify(resolve(import.meta.dirname, "io.ts"))};
    createProcessIo().become({ program: "sh", args: ["-c", ${JSON.stringify(script)}] });
  `;
  const pipeline = `{ "$@"; echo "exit $?" >&2; } | ${reader}`;
  const node = [process.execPath, "--input-type=module", "-e", code];
  return spawnSync("sh", ["-c", pipeline, "sh", ...node], { encoding: "utf8", timeout: 60_000 });
}

test("a program that replaces a command ends when nobody reads its output", () => {
  const endless = "trap '' PIPE; while :; do echo line; sleep 0.01; done 2>/dev/null";
  const { stdout, signal } = pipeFrom(endless, "head -1");
  assert.deepEqual([stdout, signal], ["line\n", null]);
});

test("a program that replaces a command keeps its whole output, its input and its exit code", () => {
  const { stdout, stderr } = pipeFrom("seq 1 20000; exit 7", "wc -l");
  assert.deepEqual([stdout.trim(), stderr], ["20000", "exit 7\n"]);
});

test("a command that cleans up after a lost terminal survives its second SIGHUP", () => {
  const code = `
    import { once } from "node:events";
    import { createProcessIo } from ${JSON.stringify(resolve(import.meta.dirname, "io.ts"))};
    const io = createProcessIo();
    io.interruptOnHangup();
    using keepAlive = setInterval(() => {}, 1000);
    for (const sender of ["shell", "kernel"]) await Promise.all([once(process, "SIGHUP"), process.kill(process.pid, "SIGHUP")]);
    io.exit(io.interrupted.aborted ? 0 : 1);
  `;
  const { status, signal } = spawnSync(process.execPath, ["--input-type=module", "-e", code], { timeout: 60_000 });
  assert.deepEqual([status, signal], [0, null]);
});

test("a command that runs through the sleep of a laptop knows the time afterwards", () => {
  const code = `
    import { createProcessIo } from ${JSON.stringify(resolve(import.meta.dirname, "io.ts"))};
    let timeMs = 1_700_000_000_000;
    Date.now = () => timeMs;
    process.uptime = () => 1;
    const io = createProcessIo();
    timeMs += 8 * 3_600_000;
    console.log(JSON.stringify([io.startTimeMs, io.now()]));
    io.exit(0);
  `;
  const options = { encoding: "utf8", timeout: 60_000 } as const;
  const { stdout } = spawnSync(process.execPath, ["--input-type=module", "-e", code], options);
  assert.deepEqual(JSON.parse(stdout), [1_699_999_999_000, 1_700_028_800_000]);
});
