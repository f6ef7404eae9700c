/**
 * Compares a cluster with Docker while Compose files are edited:
 *
 *   node_modules/.bin/node scripts/check-compose-edits.ts [--compose PROGRAM] [--edits 5] [--seed 1] FOLDER…
 *
 * Each file with "compose" in its name is applied to a simulated cluster of its own, and then edited and applied again,
 * with `--prune` if a service has left. After every step, the cluster's services must agree with `docker-compose config`:
 * in their images, commands, variables, ports, mounts, replicas, health checks and dependencies. No file is written, and
 * no image is read.
 *
 * It prints a line for each file. It fails if a value differs, or if an edit is refused or fails. A file that is refused
 * as it is does not count, because `check-compose.ts` measures that.
 */
import { spawnSync } from "node:child_process";
import { globSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, relative, resolve } from "node:path";
import { parseArgs } from "node:util";
import { crc32 } from "node:zlib";
import { messageOf } from "#base/errors.ts";
import { readSmallText } from "#config/text-files.ts";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { settle } from "#test/simulation/edits/cluster-state.ts";
import { createSmallCluster, startDriver } from "#test/simulation/edits/driver.ts";
import type { SimulatedCluster } from "#test/simulation/world/cluster.ts";
import { createSeededRandom } from "#test/support/seeded-random.ts";
import { findDifferencesInCluster } from "./check-compose/compare-cluster.ts";
import { type DockerProject, parseDockerProject } from "./check-compose/compare.ts";
import { editProject } from "./check-compose/edit-project.ts";

interface Step {
  readonly name: string;
  readonly text: string;
  readonly expected: DockerProject;
}

type Outcome = "agrees" | "differs" | "fails" | "is refused as it is";

const PROJECT_NAME = "app";
const ATTEMPTS_PER_EDIT = 50;

const { values: options, positionals: folders } = parseArgs({
  options: {
    compose: { type: "string", default: "docker-compose" },
    edits: { type: "string", default: "5" },
    seed: { type: "string", default: "1" },
  },
  allowPositionals: true,
});

function environmentOf(path: string): Record<string, string> {
  return { HOME: homedir(), PATH: process.env["PATH"] ?? "", PWD: dirname(path), COMPOSE_PROJECT_NAME: PROJECT_NAME };
}

function askDocker(path: string, text: string): DockerProject | undefined {
  const argv = ["-f", "-", "--project-directory", dirname(path), "config", "--format", "json"];
  const settings = { env: environmentOf(path), input: text, encoding: "utf8" } as const;
  const { error, status, stdout } = spawnSync(options.compose, argv, settings);
  if (error !== undefined) throw error;
  return parseDockerProject(status === 0 ? stdout : "");
}

/** It is empty if Docker refuses the file. @param name chooses the edits, together with the seed */
function planSteps(path: string, name: string): readonly Step[] {
  const random = createSeededRandom(crc32(`${options.seed} ${name}`));
  const original = readSmallText(path);
  const first = askDocker(path, original);
  if (first === undefined) return [];
  const steps = [{ name: "as it is", text: original, expected: first }];
  for (let attempts = Number(options.edits) * ATTEMPTS_PER_EDIT; steps.length <= Number(options.edits); attempts--) {
    if (attempts === 0) throw new Error(`Docker accepts too few edits of ${path}`);
    const edit = editProject(steps.at(-1)?.text ?? "", steps.length, random);
    const expected = edit && askDocker(path, edit.text);
    if (edit !== undefined && expected !== undefined) steps.push({ ...edit, expected });
  }
  return steps;
}

async function check(cluster: SimulatedCluster, path: string, steps: readonly Step[]): Promise<[Outcome, string]> {
  const driver = await startDriver(cluster, () => undefined);
  for (const [index, { text, expected }] of steps.entries()) {
    const story = steps.slice(0, index + 1).map(({ name }) => name);
    const sources = { files: [{ path, text }], environment: environmentOf(path), envFiles: [], profiles: [] } as const;
    // With --prune, an apply would also delete what should have gone with its key.
    const prune = Object.keys(steps[index - 1]?.expected.services ?? {}).some((name) => !(name in expected.services));
    const outcome = await driver
      .apply(sources, { prune, swapVolumes: true })
      .catch((error: unknown) => ({ result: "refused", text: messageOf(error), notes: [] }));
    if (outcome.result === "refused" && index === 0) return ["is refused as it is", outcome.text];
    if (outcome.result !== "succeeded" && outcome.result !== "unchanged")
      return ["fails", `${story.join("; ")}\n  ${outcome.result}: ${outcome.text}`];
    await settle(() => cluster.view(), driver);
    const { stacks } = await driver.client(ApplyService).listStacks({});
    const services = stacks.flatMap((stack) => stack.services).filter(({ kind }) => kind !== "");
    const found = { view: cluster.view(), guests: driver.guests(), services };
    const differences = findDifferencesInCluster(expected, found, outcome.notes ?? []);
    if (differences.length > 0) return ["differs", [story.join("; "), ...differences].join("\n  ")];
  }
  return ["agrees", steps.map(({ name }) => name).join("; ")];
}

const outcomes: Outcome[] = [];
for (const cwd of folders) {
  for (const name of globSync("**/*compose*.{yaml,yml}", { cwd }).toSorted()) {
    const path = resolve(cwd, name);
    const steps = planSteps(path, name);
    if (steps.length === 0) continue;
    const cluster = await createSmallCluster(Number(options.seed));
    const [outcome, details] = await cluster.scheduler.run(check(cluster, path, steps));
    outcomes.push(outcome);
    console.log(`${relative(".", path)} ${outcome}: ${details}`);
  }
}
console.log(`\nDocker accepts ${outcomes.length} files. With ${options.edits} edits of each:`);
for (const [outcome, { length }] of Map.groupBy(outcomes, (each) => each))
  console.log(`${String(length).padStart(6)}  ${outcome}`);
const hasFailed = outcomes.includes("differs") || outcomes.includes("fails");
process.exitCode = outcomes.includes("agrees") && !hasFailed ? 0 : 1;
