/** Installs the checkout as npm installs any repository. It needs the registry of npm. */
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { cp, mkdir, rm, writeFile } from "node:fs/promises";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { createTestFolder } from "#test/support/test-folder.ts";
import { SIMULATED_NODE } from "#test/support/test-node.ts";

const run = promisify(execFile);
const repositoryDir = join(import.meta.dirname, "../..");

/** It has the files of the checkout as they are, also those that are not committed yet. */
async function createRepository(cwd: string): Promise<void> {
  const listed = await run("git", ["ls-files", "-z", "--cached", "--others", "--exclude-standard"], {
    cwd: repositoryDir,
  });
  for (const name of listed.stdout.split("\0").filter((each) => each !== "" && existsSync(join(repositoryDir, each))))
    await cp(join(repositoryDir, name), join(cwd, name));
  await run("git", ["init", "--quiet"], { cwd });
  await run("git", ["add", "--all"], { cwd });
  await run("git", ["-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--quiet", "-m", "all"], {
    cwd,
  });
}

test("an install from git runs a node and a VM from the demo image, and says so if its program is missing", async () => {
  const folder = await createTestFolder("blixard-git-");
  const [source, cwd] = [join(folder, "source"), join(folder, "user")];
  await createRepository(source);
  await mkdir(cwd);
  await writeFile(join(cwd, "package.json"), "{}");
  await writeFile(join(cwd, "node.toml"), SIMULATED_NODE);
  // `npm test --silent` would pass its log level on.
  const options = ["--global", "--loglevel=error", "--prefix", join(folder, "prefix")];
  const global = run("npm", ["install", ...options, `git+file://${source}`], {
    cwd,
  });
  await assert.rejects(global, { stderr: /npm cannot install from git with --global/ });
  await run("npm", ["install", "--no-audit", "--no-fund", `git+file://${source}`], { cwd });

  const blixard = join(cwd, "node_modules/.bin/blixard");
  const env = { ...process.env, BLIXARD_DATA_DIR: join(cwd, "data"), BLIXARD_NODE__RUN_DIR: join(cwd, "run") };
  const node = spawn(blixard, ["node", "run", "--config", "node.toml"], {
    cwd,
    env,
    stdio: ["ignore", "pipe", "inherit"],
  });
  const ended = once(node, "exit");
  try {
    assert.match(String(await Promise.race([once(node.stdout, "data"), ended])), / ready in /);
    const { stdout } = await run(blixard, ["vm", "create", "web", "--image", "demo", "--wait"], { cwd, env });
    assert.match(stdout, /web is running/);
  } finally {
    node.kill();
    await ended;
  }

  await rm(join(cwd, "node_modules/blixard/dist"), { recursive: true });
  await assert.rejects(run(blixard, ["--version"]), { code: 2, stderr: /^blixard: .* without its program .*\n$/ });
});
