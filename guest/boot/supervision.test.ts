/** Runs the guest's rule for restarts in the host's shell, with a clock and a program that only pretend. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { promisify } from "node:util";

/** Returns the pauses, and what the node learns. @param runs each is `SECONDS:WAIT_STATUS` */
async function supervise(...runs: readonly string[]): Promise<readonly string[]> {
  const source = await readFile(new URL("supervision", import.meta.url), "utf8");
  const script = `
    ${source.replaceAll(">/dev/kmsg", ">&3").replaceAll("/run/", "/nonexistent/")}
    program=worker restart=always program_folder=/nonexistent now=0 runs="${runs.join(" ")} "
    read_clock() { :; }
    describe_status() { :; }
    is_essential() { false; }
    pause() { echo "pause $1" >&3; }
    run_once() {
      [ -n "$runs" ] || exit 0
      run=\${runs%% *} runs=\${runs#* }
      now=$((now + \${run%:*})) status=\${run#*:}
    }
    run_program 3>&1 >/dev/null`;
  const { stdout } = await promisify(execFile)("sh", ["-c", script]);
  return stdout.split("\n").filter(Boolean);
}

test("a program that ends with 0 after a fair run starts again at once, and the node hears nothing", async () => {
  assert.deepEqual(await supervise("10:0", "20:0", "10:0"), []);
});

test("an early end and a failure are reported, with pauses that grow until a fair run", async () => {
  assert.deepEqual(await supervise("9:0", "1:256", "10:0", "1:256", "60:256"), [
    ...["<6>blixard: early-end worker", "pause 1", "<6>blixard: restart worker 256", "pause 2"],
    ...["<6>blixard: restart worker 256", "pause 1", "<6>blixard: restart worker 256", "pause 1"],
  ]);
});
