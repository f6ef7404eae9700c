/**
 * The background process of a long run: `worker.ts REPOSITORY RUN_FOLDER PLAN`. It clones the commit, runs `npm test`
 * there, and removes the clone. The commit's own files decide what is installed and which tests run.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdirSync, mkdtempDisposableSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { untilInterrupted } from "../test/run-jobs.ts";
import { LOG_FOLDER } from "../test/run-process.ts";
import type { RunPlan } from "./plan-run.ts";

const [repositoryDir = "", runDir = "", plan = ""] = process.argv.slice(2);
// The signal also reaches the step that is running, and the clone must stay until that has ended what it started.
const stopped = untilInterrupted();

writeFileSync(join(runDir, "exit-code"), (await testCommit(JSON.parse(plan) as RunPlan)) ? "0" : "1");

async function testCommit({ commit, seed, names }: RunPlan): Promise<boolean> {
  // Programs in the jail have users of their own, which must be able to read the clone.
  process.umask(0o022);
  using clone = mkdtempDisposableSync(join(tmpdir(), "blixard-long-"));
  chmodSync(clone.path, 0o755);
  const programsDir = join(clone.path, "node_modules", ".bin");
  const env = { ...process.env, BLIXARD_TEST_SEED: String(seed), PATH: `${programsDir}:${process.env["PATH"]}` };

  async function succeeds(program: string, ...args: readonly string[]): Promise<boolean> {
    if (stopped.aborted) return false;
    const [exitCode] = await once(spawn(program, args, { cwd: clone.path, env, stdio: "inherit" }), "exit");
    return exitCode === 0;
  }

  // A local clone has all objects, also those of a commit that is on no branch.
  if (!(await succeeds("git", "clone", "--quiet", "--no-checkout", repositoryDir, "."))) return false;
  if (!(await succeeds("git", "checkout", "--quiet", "--detach", commit))) return false;
  mkdirSync(dirname(join(clone.path, LOG_FOLDER)), { recursive: true });
  symlinkSync(join(runDir, "logs"), join(clone.path, LOG_FOLDER));
  // These are the two steps of `npm test`. With npm in between, the worker would not see when the second one has ended.
  if (!(await succeeds(process.execPath, "scripts/setup/main.mjs"))) return false;
  const repeat = `--repeat-command=npm run long -- --commit ${commit} --seed ${seed}`;
  return await succeeds(join(programsDir, "node"), "scripts/test.ts", repeat, "--", ...names);
}
