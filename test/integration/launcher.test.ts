// Tests bin/blixard with a program that prints its arguments.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import { COMPILER_GUARD, NODE_FLAGS } from "#process/node-flags.ts";
import { isBundleCurrent } from "../../scripts/setup/bundle-step.mjs";

const repositoryDir = join(import.meta.dirname, "..", "..");
const pinnedNode = realpathSync(join(repositoryDir, "node_modules", ".bin", "node"));
const nodePackage = dirname(dirname(pinnedNode));
const nodePackageName = `node-linux-${process.arch}`;
const report = (from: string): string =>
  `console.log(JSON.stringify({ from: "${from}", node: process.execPath, args: process.argv.slice(2), ` +
  `flags: process.execArgv, cwd: process.cwd(), compileCache: process.env["NODE_COMPILE_CACHE"] }));\n`;

let dir: string;
beforeEach(() => {
  dir = realpathSync(mkdtempSync(join(tmpdir(), "blixard-launcher-")));
});
afterEach(() => rmSync(dir, { recursive: true, force: true }));

describe("in a checkout", () => {
  test("the source runs if there is no bundle", () => {
    const home = createCheckout();
    assertRuns(home, "source");
  });

  test("the bundle runs when it is newer than every source", () => {
    const home = createCheckout();
    writeBundle(home, 60);
    assertRuns(home, "bundle");
  });

  test("the source runs if any source file is newer than the bundle", () => {
    const home = createCheckout();
    writeBundle(home, 60);
    mkdirSync(join(home, "src", "room", "deep"), { recursive: true });
    writeFileSync(join(home, "src", "room", "deep", "changed.ts"), "");
    utimesSync(join(home, "src", "room", "deep", "changed.ts"), later(120), later(120));
    assertRuns(home, "source");
  });

  test("a change of the locked packages outdates the bundle", () => {
    const home = createCheckout();
    writeBundle(home, 60);
    utimesSync(join(home, "package-lock.json"), later(120), later(120));
    assertRuns(home, "source");
  });

  test("the launcher works through links of every kind", () => {
    const home = createCheckout();
    const elsewhere = join(dir, "some where");
    mkdirSync(elsewhere);
    symlinkSync(join(home, "bin", "blixard"), join(elsewhere, "absolute"));
    symlinkSync("absolute", join(elsewhere, "chained"));
    symlinkSync("../check out/bin/blixard", join(elsewhere, "relative"));
    for (const name of ["absolute", "chained", "relative"]) {
      const started = launch(join(elsewhere, name), { cwd: "/" });
      assert.deepEqual([started.from, started.cwd], ["source", "/"], name);
      assert.equal(launch(`./${name}`, { cwd: elsewhere }).from, "source", name);
    }
  });

  test("it is found on PATH", () => {
    const home = createCheckout();
    const result = spawnSync("blixard", ["x"], {
      encoding: "utf8",
      env: { ...process.env, PATH: `${join(home, "bin")}:${process.env["PATH"]}` },
    });
    assert.equal(JSON.parse(result.stdout).from, "source");
  });

  test("the pinned Node.js runs with unchanged arguments", () => {
    const home = createCheckout();
    const args = ["vm", "create", "a b", "", "--label", "x='$HOME'", "*", "--env-file", "absent"];
    const started = launch(join(home, "bin", "blixard"), { args });
    assert.deepEqual(started.args, args);
    assert.equal(started.node, pinnedNode);
  });

  test("NODE_OPTIONS can give the daemon a larger young generation", () => {
    const env = { ...process.env, NODE_OPTIONS: "--max-semi-space-size=32" };
    assert.deepEqual(launch(join(createCheckout(), "bin", "blixard"), { env }).flags, [COMPILER_GUARD]);
  });

  test("every command gets the same flags, whatever its words are", () => {
    const launcher = join(createCheckout(), "bin", "blixard");
    for (const command of ["vm cp a web:b", "node run", "vm exec web -- docker run x"])
      assert.deepEqual(launch(launcher, { args: command.split(" ") }).flags, NODE_FLAGS.command, command);
  });

  test("the exit code and a signal are the program's own", () => {
    const home = createCheckout();
    writeFileSync(join(home, "src", "main.ts"), "process.exitCode = 4;\n");
    assert.equal(spawnSync(join(home, "bin", "blixard")).status, 4);
    writeFileSync(join(home, "src", "main.ts"), 'process.kill(process.pid, "SIGTERM"); setInterval(() => {}, 1000);\n');
    assert.equal(spawnSync(join(home, "bin", "blixard")).signal, "SIGTERM");
  });

  test("before the setup, it prints the command to run", () => {
    const home = createCheckout();
    rmSync(join(home, "node_modules"), { recursive: true });
    const result = spawnSync(join(home, "bin", "blixard"), { encoding: "utf8" });
    assert.equal(result.status, 2);
    assert.match(result.stderr, /npm run setup/);
  });
});

describe("as an installed package", () => {
  test("the bundle runs with the Node.js package next to it", () => {
    const modules = join(dir, "project", "node_modules");
    const home = createPackage(join(modules, "blixard"));
    symlinkSync(nodePackage, join(modules, nodePackageName));
    mkdirSync(join(modules, ".bin"));
    symlinkSync("../blixard/bin/blixard", join(modules, ".bin", "blixard"));
    const started = launch(join(modules, ".bin", "blixard"), { cwd: "/" });
    assert.equal(started.from, "bundle");
    assert.equal(started.node, pinnedNode);
    assert.ok(home);
  });

  test("an archive of the repository says that it lacks the program", () => {
    const home = join(dir, "node_modules", "blixard");
    mkdirSync(dirname(home));
    renameSync(createCheckout(), home);
    const { status, stderr } = spawnSync(join(home, "bin", "blixard"), { encoding: "utf8" });
    assert.deepEqual([status, /^blixard: .* without its program .*\n$/.test(stderr)], [2, true], stderr);
  });

  test("without the Node.js package, it prints what to do", () => {
    const home = createPackage(join(dir, "node_modules", "blixard"));
    const result = spawnSync(join(home, "bin", "blixard"), { encoding: "utf8" });
    assert.equal(result.status, 2);
    assert.match(result.stderr, /install the package again/);
  });
});

describe("the compile cache", () => {
  const places: [what: string, variables: string[], expected: string | undefined][] = [
    ["lies in the cache of the user", ["HOME"], "HOME/.cache/blixard/compile-cache"],
    ["follows XDG_CACHE_HOME", ["HOME", "XDG_CACHE_HOME"], "XDG_CACHE_HOME/blixard/compile-cache"],
    ["follows BLIXARD_CACHE_DIR", ["HOME", "XDG_CACHE_HOME", "BLIXARD_CACHE_DIR"], "BLIXARD_CACHE_DIR/compile-cache"],
    ["stays where the user put it", ["HOME", "NODE_COMPILE_CACHE"], "NODE_COMPILE_CACHE"],
    ["is not used by a user without a home", [], undefined],
  ];
  for (const [what, variables, expected] of places) {
    test(what, () => {
      const home = createCheckout();
      const env = Object.fromEntries(variables.map((name) => [name, join(dir, name)]));
      const started = launch(join(home, "bin", "blixard"), { env: { PATH: process.env["PATH"] ?? "", ...env } });
      assert.equal(started.compileCache, expected === undefined ? undefined : join(dir, expected));
    });
  }
});

interface Started {
  from: string;
  node: string;
  args: string[];
  flags: string[];
  cwd: string;
  compileCache?: string;
}

/** The setup builds the bundle exactly when the launcher would run the source. */
function assertRuns(home: string, expected: "source" | "bundle"): void {
  assert.equal(launch(join(home, "bin", "blixard")).from, expected);
  assert.equal(isBundleCurrent(home), expected === "bundle");
}

function launch(
  launcher: string,
  options: { args?: string[]; cwd?: string; env?: Record<string, string> } = {},
): Started {
  const env = options.env ?? { ...process.env, BLIXARD_CACHE_DIR: join(dir, "cache") };
  const result = spawnSync(launcher, options.args ?? [], { encoding: "utf8", cwd: options.cwd ?? dir, env });
  assert.equal(result.status, 0, result.stderr);
  assert.equal(result.stderr, "");
  return JSON.parse(result.stdout);
}

function createCheckout(): string {
  const home = join(dir, "check out");
  mkdirSync(join(home, "src"), { recursive: true });
  mkdirSync(join(home, "node_modules"));
  writeFileSync(join(home, "src", "main.ts"), report("source"));
  writeFileSync(join(home, "package.json"), '{ "type": "module" }');
  writeFileSync(join(home, "package-lock.json"), "{}");
  symlinkSync(nodePackage, join(home, "node_modules", nodePackageName));
  cpSync(join(repositoryDir, "bin"), join(home, "bin"), { recursive: true });
  return home;
}

function createPackage(home: string): string {
  mkdirSync(home, { recursive: true });
  writeFileSync(join(home, "package.json"), '{ "type": "module" }');
  cpSync(join(repositoryDir, "bin"), join(home, "bin"), { recursive: true });
  writeBundle(home, 0);
  return home;
}

function writeBundle(home: string, secondsLater: number): void {
  mkdirSync(join(home, "dist"), { recursive: true });
  writeFileSync(join(home, "dist", "main.js"), report("bundle"));
  utimesSync(join(home, "dist", "main.js"), later(secondsLater), later(secondsLater));
}

function later(seconds: number): Date {
  return new Date(Date.now() + seconds * 1000);
}
