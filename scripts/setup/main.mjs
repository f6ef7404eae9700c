// `npm run setup`: installs everything that the project needs on this machine.
//
// It runs before anything is installed, so it is JavaScript for Node 18 without dependencies. Each step checks quickly
// whether it is done, describes what it would do, and does it:
//
//   node_modules   the locked packages, with the pinned Node.js      (npm ci, no install scripts)
//   system         QEMU, and what a minimal system lacks             (apt-get install)
//   tool cache     etcd, busybox, prometheus, python, kernel  (apt-get download, unpacked, not installed)
//   guest runtime  built from the tool cache                         (guest/kernel/build.ts)
//   demo image     built from the runtime                            (images/demo/build.ts)
//   bundle         the program as it is shipped                      (scripts/build.ts)
//
// With --prepare, it is npm's script of that name, the only one that runs for an install from git. It then builds what
// the package contains, and installs nothing on the system. --build-only does the same for a container image.
//
// It must not start or enable a service, write to /boot, or open a port.
// BLIXARD_SETUP=manual only prints the commands, and exits with 2 if something is missing. BLIXARD_CACHE_DIR is the cache.
// Exit codes: 0 done, 2 the owner of the machine must do something, 3 a step failed.

import { spawnSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { createNodeModulesStep } from "./node-modules-step.mjs";
import { createBundleStep } from "./bundle-step.mjs";
import { findCacheDir } from "./cache-dir.mjs";
import { createDemoImageStep, createRuntimeStep } from "./guest-steps.mjs";
import { findDistribution, readOsRelease } from "./host.mjs";
import { createSystemStep } from "./system-step.mjs";
import { createReport } from "./report.mjs";
import { createToolCacheStep } from "./tool-cache-step.mjs";
import { SetupError } from "./setup-error.mjs";

/**
 * @typedef {object} Step
 * @property {string} name
 * @property {() => string[]} findMissing what is not there yet; empty when the step is satisfied
 * @property {() => string[]} describe the commands the step would run, one a line
 * @property {(say: (text: string) => void) => Promise<void>} run
 */

// Programs in the jail have users of their own, which must be able to read what is installed.
process.umask(0o022);

const LOCK_BUSY = 75;
const LOCK_MARK = "BLIXARD_SETUP_LOCKED";

const repositoryDir = join(dirname(fileURLToPath(import.meta.url)), "..", "..");
const cacheDir = findCacheDir(process.env);
const path = process.env["PATH"] ?? "";

const pinnedNode = join(repositoryDir, "node_modules", ".bin", "node");

const isPreparing = process.argv.includes("--prepare");

/** @type {Step[]} */
const steps = [
  createNodeModulesStep({ repositoryDir, pinnedNode }),
  ...(isPreparing || process.argv.includes("--build-only") ? [] : [createSystemStep({ path })]),
  createToolCacheStep({
    cacheDir,
    path,
    distribution: findDistribution(readOsRelease(), process.arch),
    pinnedNode,
  }),
  createRuntimeStep({ repositoryDir, cacheDir, pinnedNode }),
  createDemoImageStep({ repositoryDir, cacheDir, pinnedNode }),
  createBundleStep({ repositoryDir, pinnedNode }),
];

process.exitCode = await main();

/** @returns {Promise<number>} the exit code */
async function main() {
  // `npm pack` prints the name of its file on stdout.
  const report = createReport(isPreparing ? process.stderr : process.stdout);
  // npm sets the second variable while it prepares a clone. It would report success, and leave a link to that clone.
  if (isPreparing && process.env["npm_config_global"] === "true" && process.env["_PACOTE_NO_PREPARE_"] !== undefined) {
    report.fail(
      "npm cannot install from git with --global. Run `npm pack git+URL`, and install the file that it writes",
    );
    return 2;
  }
  // npm also runs that script after a plain `npm ci`. It names the folder only if it is about to pack it.
  if (isPreparing && process.env["npm_package_resolved"]?.startsWith("/") !== true) return 0;
  const pending = steps.filter((step) => step.findMissing().length > 0);
  if (pending.length === 0) {
    report.line("nothing is missing");
    return 0;
  }
  if (process.env["BLIXARD_SETUP"] === "manual") {
    for (const step of pending) {
      report.line(`${step.name}: missing ${summarise(step.findMissing())}; would run`);
      for (const command of step.describe()) report.plain(`  ${command}`);
    }
    report.line("nothing was done, as BLIXARD_SETUP=manual asks; what follows set-up cannot run yet");
    return 2;
  }
  if (process.env[LOCK_MARK] === undefined) return runLocked(report);
  try {
    for (const step of pending) {
      report.line(`${step.name}: missing ${summarise(step.findMissing())}`);
      await step.run((text) => report.line(`${step.name}: ${text}`));
      const missing = step.findMissing();
      if (missing.length > 0) {
        throw new SetupError(`${step.name}: still missing after the step: ${summarise(missing)}`);
      }
    }
  } catch (error) {
    if (!(error instanceof SetupError)) throw error;
    report.fail(error.message);
    return error.exitCode;
  }
  report.line("set-up complete");
  return 0;
}

/**
 * Runs this program again under two kernel locks, one for the checkout and one for the cache: `flock`
 * lets go when its holder dies, however it dies.
 * @param {import('./report.mjs').Report} report
 */
function runLocked(report) {
  const lockFiles = [join(repositoryDir, ".cache", "setup.lock"), join(cacheDir, "setup.lock")];
  try {
    for (const file of lockFiles) mkdirSync(dirname(file), { recursive: true });
  } catch (error) {
    report.fail(
      `the checkout and ${cacheDir} must be writable: ${error instanceof Error ? error.message : String(error)}`,
    );
    return 2;
  }
  const again = [process.execPath, fileURLToPath(import.meta.url), ...process.argv.slice(2)];
  const env = { ...process.env, [LOCK_MARK]: "1" };
  /** @param {string[]} options */
  const lock = (options) => {
    const argv = lockFiles.flatMap((file) => ["flock", ...options, file]).concat(again);
    return spawnSync("/usr/bin/env", argv, { stdio: "inherit", env });
  };
  let result = lock(["--nonblock", "--conflict-exit-code", String(LOCK_BUSY)]);
  if (result.status === LOCK_BUSY) {
    report.line("another set-up is running; waiting for it");
    result = lock([]);
  }
  if (result.status === 127) {
    report.fail("`flock` is missing; install the package util-linux");
    return 2;
  }
  return result.status ?? 3;
}

/** @param {string[]} names */
function summarise(names) {
  const shown = names.slice(0, 4).join(", ");
  return names.length > 4 ? `${shown} and ${names.length - 4} more` : shown;
}
