/**
 * Compares the reader of Compose files with Docker's, on any collection of files:
 *
 *   node_modules/.bin/node scripts/check-compose.ts [--compose PROGRAM] [--schema compose-spec.json] FOLDER…
 *
 * Each file with "compose" in its name that `docker-compose config` accepts is converted, validated by the real API with a
 * store in memory, and compared with that command's output. Neither needs a daemon or a registry. Docker's answers are
 * kept in `.cache/compose-config/`. With `--schema`, the reader must also know every key of the specification's schema.
 *
 * It prints a line for each file that does not pass. It fails if less than 90 % pass, or if a value differs.
 */
import { spawnSync } from "node:child_process";
import { hash } from "node:crypto";
import { existsSync, globSync, mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { homedir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { create } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { ApplyHeaderSchema, ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { messagesOf, problemText } from "#cli/commands/apply/send-files.ts";
import { convertCompose } from "#cli/compose/convert.ts";
import { ConfigError, formatProblem } from "#config/problem.ts";
import { readSmallText } from "#config/text-files.ts";
import { startApi } from "#test/support/api-server.ts";
import { deploymentOfTables, findDifferences, parseDockerProject } from "./check-compose/compare.ts";
import { findUnknownKeys } from "./check-compose/schema-keys.ts";

const WANTED_SHARE = 0.9;
const CACHE = join(import.meta.dirname, "../.cache/compose-config");
/** Each refusal of this kind has one of these phrases. */
const WANTS_THE_HOST = /keep this service on Docker|socket or a device/;

type Outcome = "passes" | "differs" | "wants the host" | "is refused" | "is refused by the cluster";

const { values: options, positionals: folders } = parseArgs({
  options: { compose: { type: "string", default: "docker-compose" }, schema: { type: "string" } },
  allowPositionals: true,
});
const endings: (() => unknown)[] = [];
const api = await startApi({ after: (ending) => void endings.push(ending as () => unknown) });
const nodeOptions = { createConnection: () => connect(api.addresses.unix) };
const client = createClient(ApplyService, createGrpcTransport({ baseUrl: "http://localhost", nodeOptions }));

function environmentOf(path: string): Record<string, string> {
  return { HOME: homedir(), PATH: process.env["PATH"] ?? "", PWD: dirname(path) };
}

/** It is empty if Docker refuses the file. */
function askDocker(path: string): string {
  const kept = join(CACHE, hash("sha256", `${path} ${statSync(path).mtimeMs}`));
  if (existsSync(kept)) return readFileSync(kept, "utf8");
  const argv = ["-f", path, "config", "--format", "json"];
  const { error, status, stdout } = spawnSync(options.compose, argv, { env: environmentOf(path), encoding: "utf8" });
  if (error !== undefined) throw error;
  const answer = status === 0 ? stdout : "";
  mkdirSync(CACHE, { recursive: true });
  writeFileSync(kept, answer);
  return answer;
}

async function check(path: string): Promise<readonly [Outcome, ...string[]] | undefined> {
  const expected = parseDockerProject(askDocker(path));
  if (expected === undefined) return undefined;
  try {
    const request = { environment: environmentOf(path), envFiles: [], profiles: [] };
    const files = [{ path, text: readSmallText(path) }] as const;
    const { file, notes } = convertCompose({ ...request, files }, { isPrinted: false, reachesLan: true });
    const loaded = { path, isFolder: false, files: [file], tables: file.tables };
    const { plan } = await client.diff(messagesOf(loaded, create(ApplyHeaderSchema)));
    const problems = plan?.problems.map((problem) => problemText(loaded, problem)) ?? ["there is no plan"];
    if (problems.length > 0) return ["is refused by the cluster", ...problems];
    const differences = findDifferences(expected, deploymentOfTables(expected, file.tables), notes);
    return differences.length > 0 ? ["differs", ...differences] : ["passes"];
  } catch (error) {
    const problems = error instanceof ConfigError ? error.problems.map(formatProblem) : [String(error)];
    const ofHost = problems.filter((problem) => WANTS_THE_HOST.test(problem));
    return ofHost.length > 0 ? ["wants the host", ...ofHost] : ["is refused", ...problems];
  }
}

const unknownKeys = options.schema === undefined ? [] : findUnknownKeys(readFileSync(options.schema, "utf8"));
for (const key of unknownKeys) console.log(`the reader does not know ${key}`);
const outcomes: Outcome[] = [];
const paths = folders.flatMap((cwd) => globSync("**/*compose*.{yaml,yml}", { cwd }).map((name) => resolve(cwd, name)));
for (const path of paths.toSorted()) {
  const [outcome, first, ...others] = (await check(path)) ?? [];
  if (outcome !== undefined) outcomes.push(outcome);
  if (first !== undefined)
    console.log(`${path} ${outcome}: ${first}${others.length > 0 ? ` (and ${others.length} more)` : ""}`);
}
for (const ending of endings.toReversed()) await ending();

console.log(`\n${paths.length} files, of which Docker accepts ${outcomes.length} with at least one service:`);
const byOutcome = Map.groupBy(outcomes, (outcome) => outcome);
for (const [outcome, { length }] of byOutcome)
  console.log(
    `${String(length).padStart(6)}  ${((100 * length) / outcomes.length).toFixed(1).padStart(5)} %  ${outcome}`,
  );
const isEnough = (byOutcome.get("passes")?.length ?? 0) >= WANTED_SHARE * outcomes.length;
process.exitCode = isEnough && !byOutcome.has("differs") && unknownKeys.length === 0 ? 0 : 1;
