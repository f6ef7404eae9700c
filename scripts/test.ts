// `npm test`:
//
//   npm test                      all checks, and all tests of the program and its documents
//   npm test -- deploy setup      the tests of deploy/ and of `npm run setup`, which `.ci/run` adds
//   npm test -- slow              the longest end-to-end tests, for which CI has no time
//   npm test -- checks            types, lint, format, dead code, generated code, rules of the repository
//   npm test -- unit integration  some groups of tests
//   npm test -- src/store         the tests in a folder or file
//
// Unit tests and simulations share two processes, because starting one for each file takes longer than most of the tests.
//
// It fails if a check or a test fails, if fewer tests ran than `.ci/minimum-tests` requires, or if a process of a test
// still runs afterwards.

import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { existsSync, globSync, readFileSync, readdirSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join, relative } from "node:path";
import { run } from "node:test";
import { spec } from "node:test/reporters";
import { setTimeout as pause } from "node:timers/promises";
import { COMPILER_GUARD } from "#process/node-flags.ts";
import { findCacheDir } from "./setup/cache-dir.mjs";
import { longestFirst, readDurations, storeDurations } from "./test/durations.ts";

const repositoryDir = join(import.meta.dirname, "..");
/** Only ends files that hang. The longest take minutes, and ten times as long on a busy machine. */
const FILE_TIMEOUT_MS = 60 * 60_000;
/** An environment variable of all processes of a run, by which forgotten ones are found. */
const RUN_MARK = "BLIXARD_TEST_RUN";
const SURVIVOR_GRACE_MS = 5_000;
const LISTED_FILES = 15;
/** Most files wait for guests and timers half of the time, so more of them run than there are processors. */
const WAITING_FILES = 3;
/** Also used by later clones. */
const DURATIONS_PATH = join(findCacheDir(process.env), "test-durations.json");
const TEST_FLAGS = [COMPILER_GUARD, `--import=${import.meta.resolve("./test/untracked-promises.ts")}`];
// Set by CI: failed files run a second time. Those that succeed then are reported as unstable. If more files than this
// fail, there is no second run.
const SECOND_RUN_FILES = Number(process.env["BLIXARD_TEST_SECOND_RUN_FILES"] ?? 0);

const CHECKS: Record<string, string[]> = {
  types: ["tsc", "--noEmit"],
  "types of the pages": ["tsc", "--noEmit", "--project", "src/web/pages"],
  lint: ["oxlint", "--type-aware", "--deny-warnings"],
  format: ["oxfmt", "--check"],
  "dead code": ["knip"],
  "generated code": ["node", "scripts/generate.ts", "--check"],
};

/** Until durations are known, the groups with long tests come first. */
const GROUPS: Record<string, string[]> = {
  // `npm run test:cluster` runs the others too. The demo covers the loss of a node with real guests.
  cluster: ["test/cluster/forming.test.ts"],
  e2e: ["test/docs/**/*.test.ts", "test/e2e/**/*.test.ts"],
  integration: ["test/integration/**/*.test.ts", "test/simulation/**/*.test.ts"],
  unit: ["{src,scripts,images,bench}/**/*.test.ts", "test/*.test.ts", "test/support/**/*.test.ts"],
};

/** These only run if they are named. They take over a minute, and CI must end within 25. */
const EXTRA_GROUPS: Record<string, string[]> = {
  deploy: ["test/deploy/**/*.test.ts"],
  setup: ["test/setup/**/*.test.ts"],
  slow: [
    "test/e2e/{backup,container-image,guest-channel,role-change,sdk,vendor-blocks,vm-ssh}.test.ts",
    "test/e2e/{cluster-recovery,kill,lost-store}.test.ts",
    "test/e2e/runtime-{backups,processor,templates}.test.ts",
  ],
};

interface Outcome {
  /** Without those skipped. */
  readonly ran: number;
  readonly failures: string[];
  /** Files for a second run. Empty if something other than tests failed. */
  readonly failedFiles: readonly string[];
}

const NOTHING: Outcome = { ran: 0, failures: [], failedFiles: [] };

process.chdir(repositoryDir);
// Without it, each file would spend half a second on the same TypeScript.
process.env["NODE_COMPILE_CACHE"] ??= join(repositoryDir, "node_modules", ".cache", "compile-cache");
process.exitCode = (await main(process.argv.slice(2))) ? 0 : 1;

async function main(parts: string[]): Promise<boolean> {
  const isDefault = parts.length === 0;
  const files = (isDefault ? Object.keys(GROUPS) : parts).flatMap(listPart);
  const failures = (
    await Promise.all([
      isDefault || parts.includes("checks") ? runChecks() : [],
      files.length > 0 ? runTests(files, isDefault ? readMinimum() : 1) : [],
    ])
  ).flat();
  if (files.length === 0 && parts.some((part) => part !== "checks")) {
    failures.push(`no tests in ${parts.join(" ")} (those of test/stack are run by \`npm run test:stack\`)`);
  }
  for (const failure of failures) console.error(`npm test: ${failure}`);
  return failures.length === 0;
}

function listPart(part: string): string[] {
  if (part === "checks") return globSync("test/*.test.ts");
  const patterns = GROUPS[part] ?? EXTRA_GROUPS[part];
  const exclude = part in GROUPS ? Object.values(EXTRA_GROUPS).flat() : [];
  if (patterns !== undefined) return globSync(patterns, { exclude }).toSorted();
  const path = relative(repositoryDir, part);
  const files = part.endsWith(".ts") && existsSync(path) ? [path] : globSync(`${path}/**/*.test.ts`).toSorted();
  return files.filter((file) => !file.startsWith("test/stack/"));
}

function readMinimum(): number {
  return Number(readFileSync(join(repositoryDir, ".ci", "minimum-tests"), "utf8"));
}

async function runChecks(): Promise<string[]> {
  // Types and lint are checked by Go programs, whose garbage collector would take a third of the time.
  const env = { ...process.env, GOGC: "400" };
  const failures = await Promise.all(
    Object.entries(CHECKS).map(async ([name, [command = "", ...args]]) => {
      const startedAt = performance.now();
      const { code, output } = await capture(join("node_modules", ".bin", command), args, env);
      console.log(`${code === 0 ? "✔" : "✖"} ${name} (${formatSeconds(performance.now() - startedAt)})`);
      if (code === 0) return [];
      console.log(output);
      return [`the check of ${name} failed`];
    }),
  );
  return failures.flat();
}

function formatSeconds(durationMs: number): string {
  return `${(durationMs / 1000).toFixed(1)} s`;
}

function capture(
  command: string,
  args: string[],
  env: NodeJS.ProcessEnv,
): Promise<{ code: number | null; output: string }> {
  return new Promise((resolve, reject) => {
    const child = spawn(command, args, { stdio: ["ignore", "pipe", "pipe"], env });
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text: string) => (output += text));
    }
    child.on("error", reject).on("close", (code) => resolve({ code, output }));
  });
}

async function runTests(files: string[], minimum: number): Promise<string[]> {
  const [shared, others] = [files.filter(sharesProcess), files.filter((file) => !sharesProcess(file))];
  // One process for all of them would be the last to end.
  const together = Map.groupBy(shared, (file) => file.startsWith("src/")).values();
  const first = sum(
    await Promise.all([runOnce(others, availableParallelism() + WAITING_FILES), ...together.map(runTogether)]),
  );
  console.log(`\nℹ tests ${first.ran}`);
  if (first.ran < minimum) return [...first.failures, `${first.ran} tests ran, of at least ${minimum}`];
  const { failedFiles } = first;
  if (failedFiles.length === 0 || failedFiles.length > SECOND_RUN_FILES) return first.failures;

  console.log(`\nnpm test: a second run, alone, of ${failedFiles.join(" ")}`);
  const second = await runOnce(failedFiles, 1);
  if (second.failures.length > 0) return [...first.failures, ...second.failures];
  console.error(`npm test: UNSTABLE ${failedFiles.join(" ")}: failed at first. Fix the cause.`);
  return [];
}

/** A `beforeEach` outside of `describe` would apply to all files of the process, so these have none. */
function sharesProcess(file: string): boolean {
  return /^(src|scripts|images|bench|test\/support|test\/simulation)\/|^test\/[^/]+$/.test(file);
}

function sum(outcomes: readonly Outcome[]): Outcome {
  return {
    ran: outcomes.reduce((total, { ran }) => total + ran, 0),
    failures: outcomes.flatMap(({ failures }) => failures),
    failedFiles: outcomes.flatMap(({ failedFiles }) => failedFiles),
  };
}

/** Prints the results at the end, so that they do not mix with those of other tests. */
async function runTogether(files: readonly string[]): Promise<Outcome> {
  if (files.length === 0) return NOTHING;
  const options = [...TEST_FLAGS, join(import.meta.dirname, "test", "run-together.ts")];
  const mark = randomUUID();
  const env = { ...process.env, [RUN_MARK]: mark };
  const { code, output } = await capture(join("node_modules", ".bin", "node"), [...options, ...files], env);
  console.log(output);
  const count = (kind: string): number => Number(new RegExp(`^ℹ ${kind} (\\d+)$`, "m").exec(output)?.[1] ?? 0);
  const failedFiles = new Set([...output.matchAll(/^test at (.+?):\d+:\d+$/gm)].map(([, file = ""]) => file));
  return {
    ran: count("pass") + count("fail"),
    failures: [
      ...(code === 0 ? [] : [`${count("fail") + count("cancelled")} tests failed`]),
      ...(await findSurvivors(mark)),
    ],
    failedFiles: [...failedFiles],
  };
}

async function runOnce(files: readonly string[], concurrency: number): Promise<Outcome> {
  if (files.length === 0) return NOTHING;
  const failures: string[] = [];
  const failedFiles = new Set<string>();
  const mark = randomUUID();
  const durations: { readonly file: string; readonly durationMs: number }[] = [];
  let ran = 0;
  const stream = run({
    files: longestFirst(files, readDurations(DURATIONS_PATH)),
    concurrency,
    timeout: FILE_TIMEOUT_MS,
    env: { ...process.env, [RUN_MARK]: mark },
    execArgv: TEST_FLAGS,
  });
  stream.on("test:fail", ({ file, name }) => failedFiles.add(relative(repositoryDir, file ?? name)));
  stream.on("test:summary", ({ file, counts, success, duration_ms: durationMs }) => {
    if (file !== undefined) {
      durations.push({ file: relative(repositoryDir, file), durationMs });
      return;
    }
    ran = counts.tests - counts.skipped - counts.todo;
    if (!success) failures.push(`${ran - counts.passed} tests failed`);
  });
  for await (const text of stream.compose(spec)) process.stdout.write(text);
  storeDurations(DURATIONS_PATH, Object.fromEntries(durations.map(({ file, durationMs }) => [file, durationMs])));
  const slowest = durations.toSorted((one, other) => other.durationMs - one.durationMs).slice(0, LISTED_FILES);
  for (const { file, durationMs } of slowest) console.log(`${formatSeconds(durationMs).padStart(8)}  ${file}`);
  const survivors = await findSurvivors(mark);
  failures.push(...survivors);
  return { ran, failures, failedFiles: survivors.length > 0 ? [] : [...failedFiles] };
}

/**
 * Tests must end everything that they start. Processes that still have the mark of this run were forgotten, and are
 * ended here.
 */
async function findSurvivors(mark: string): Promise<string[]> {
  const deadline = performance.now() + SURVIVOR_GRACE_MS;
  let survivors = listMarkedProcesses(mark);
  while (survivors.length > 0 && performance.now() < deadline) {
    await pause(100);
    survivors = listMarkedProcesses(mark);
  }
  for (const { pid } of survivors) process.kill(pid, "SIGKILL");
  return survivors.map(({ pid, command }) => `process ${pid} was left running: ${command}`);
}

function listMarkedProcesses(mark: string): { pid: number; command: string }[] {
  const found = [];
  for (const name of readdirSync("/proc").filter((entry) => /^\d+$/.test(entry))) {
    try {
      if (!readFileSync(`/proc/${name}/environ`, "latin1").includes(`${RUN_MARK}=${mark}\0`)) continue;
      const command = readFileSync(`/proc/${name}/cmdline`, "utf8").replaceAll("\0", " ").slice(0, 200);
      found.push({ pid: Number(name), command });
    } catch {
      // It has ended, or belongs to another user.
    }
  }
  return found;
}
