// Real workers, in a small repository whose setup and tests are two short scripts.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import { readBootId } from "#process/identity.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { isRunning, listRuns, printStatus, type Run, startRun, stopRun } from "./runs.ts";

const SETUP = `import { mkdirSync, symlinkSync } from "node:fs";
  mkdirSync("node_modules/.bin", { recursive: true });
  symlinkSync(process.execPath, "node_modules/.bin/node");`;

function createRepository(context: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), "blixard-long-test-"));
  context.after(async () => {
    for (const run of listRuns(directory)) await stopRun(run);
    rmSync(directory, { recursive: true });
  });
  const git = (...args: string[]) => execFileSync("git", args, { cwd: directory, encoding: "utf8" }).trim();
  function write(file: string, text: string) {
    mkdirSync(dirname(join(directory, file)), { recursive: true });
    writeFileSync(join(directory, file), text);
  }
  function commit(tests: string, setup = SETUP) {
    write("scripts/setup/main.mjs", setup);
    write("scripts/test.ts", tests);
    git("add", "scripts");
    git("-c", "user.name=test", "-c", "user.email=", "commit", "--quiet", "--no-gpg-sign", "--message=test");
    return git("rev-parse", "--short", "HEAD");
  }
  git("init", "--quiet");
  return {
    directory,
    write,
    commit,
    start: (id: string) => startRun(directory, { commit: id, seed: 42, names: ["long"] }),
  };
}

const outputOf = (run: Run) => readFileSync(join(run.directory, "output.log"), "utf8");

function statusOf(context: TestContext, run: Run) {
  const log = context.mock.method(console, "log", () => undefined);
  const exitCode = printStatus(run);
  log.mock.restore();
  return { exitCode, text: log.mock.calls.map((call) => call.arguments[0]).join("\n") };
}

async function endOf(context: TestContext, run: Run) {
  await waitFor("the end of the run", () => !isRunning(run));
  return statusOf(context, run);
}

describe("a long run", () => {
  it("tests its commit in a clone, whatever the checkout has since, and keeps only the logs", async (context) => {
    const repository = createRepository(context);
    const commit = repository.commit(`
      require("node:fs").writeFileSync(".cache/test-logs/job.log", process.cwd());
      console.log(process.env.BLIXARD_TEST_SEED, process.argv.slice(2).join("|"));`);
    repository.commit("process.exit(1)");
    repository.write("scripts/test.ts", "process.exit(2)");

    const run = repository.start(commit);
    assert.equal((await endOf(context, run)).exitCode, 0, outputOf(run));
    assert.equal(outputOf(run), `42 --repeat-command=npm run long -- --commit ${commit} --seed 42|--|long\n`);
    assert.equal(existsSync(readFileSync(join(run.directory, "logs/job.log"), "utf8")), false);
    assert.deepEqual(listRuns(repository.directory), [run]);
  });

  it("does not pass if its tests or its setup fail, and its status says why", async (context) => {
    const repository = createRepository(context);
    const failed = repository.commit(`console.log("✔ first\\nThe run took 1 s\\n✖ second"); process.exitCode = 1;`);
    const { exitCode, text } = await endOf(context, repository.start(failed));
    assert.equal(exitCode, 1);
    assert.match(text, new RegExp(`commit ${failed} with seed 42 has not passed[^]*\n\nThe run took 1 s\n✖ second$`));

    const broken = await endOf(context, repository.start(repository.commit("", `throw new Error("no registry")`)));
    assert.equal(broken.exitCode, 1);
    assert.match(broken.text, /has not passed/);
  });

  it("shows failures while it runs, and lets its tests clean up when it is stopped", async (context) => {
    const repository = createRepository(context);
    const run = repository.start(
      repository.commit(`
        const timer = setInterval(() => {}, 1000);
        process.on("SIGTERM", () => {
          clearInterval(timer);
          console.log("the clone is there:", require("node:fs").existsSync(__filename));
          process.exitCode = 1;
        });
        console.log("✖ early\\n" + "✔ later\\n".repeat(20));`),
    );
    await waitFor("the first results", () => outputOf(run).includes("later"));
    const { exitCode, text } = statusOf(context, run);
    assert.equal(exitCode, 3);
    assert.match(text, /is in progress[^]*✖ early/);

    await stopRun(run);
    assert.match(outputOf(run), /the clone is there: true/);
    assert.equal(statusOf(context, run).exitCode, 1);
  });

  it("does not take another process with the worker's number for the worker", () => {
    const worker = { pid: process.pid, startTicks: 1, bootId: readBootId() };
    assert.equal(isRunning({ commit: "abc", seed: 1, names: [], directory: "/nowhere", ...worker }), false);
  });
});
