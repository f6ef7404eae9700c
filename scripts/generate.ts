/**
 * Generates code from `proto/` and `telemetry/registry/`, the reference documentation, and Grafana's dashboards.
 * The dashboards use the generated metrics, so they come last.
 *
 *   node_modules/.bin/node scripts/generate.ts            updates the work tree
 *   node_modules/.bin/node scripts/generate.ts --check    fails if something is outdated
 *
 * Works offline. `src/gen` and `deploy/grafana/dashboards` contain only generated files.
 */
import { join } from "node:path";
import { applyOutput, compareOutput, type GeneratedFiles } from "./generate/output.ts";
import { isFailure } from "./generate/finding.ts";
import { generateProtobuf } from "./generate/protobuf.ts";
import { checkRegistry } from "./generate/registry-check.ts";
import { generateRegistryCode } from "./generate/registry-code.ts";
import { generateRegistryReference } from "./generate/registry-reference.ts";
import { readRegistry } from "./generate/registry.ts";
import { readUpstreamTable } from "./generate/upstream.ts";

const root = join(import.meta.dirname, "..");

async function main(argv: readonly string[]): Promise<number> {
  const check = argv.includes("--check");
  const registry = await readRegistry(join(root, "telemetry/registry"));
  const upstream = await readUpstreamTable(join(root, "telemetry/upstream.json"));
  const findings = checkRegistry(registry, upstream).filter(isFailure);
  for (const { id, subject, message, file } of findings) {
    process.stderr.write(`telemetry/registry/${file}: ${subject}: ${id}: ${message}\n`);
  }
  if (findings.length > 0) return 1;

  const code = new Map([
    ...(await generateProtobuf(root)),
    ...generateRegistryCode(registry),
    ...generateRegistryReference(registry, upstream.version),
  ]);
  if (!(await bringUpToDate(code, ["src/gen"], check))) return 1;
  // The reference of commands needs the new code, because it loads the commands.
  const { generateConfigurationReference } = await import("./generate/configuration-reference.ts");
  const { generateCliReference } = await import("./generate/cli-reference.ts");
  const { generateFileReference } = await import("./generate/file-reference.ts");
  const { generateComposeReference } = await import("./generate/compose-reference.ts");
  const { generateLimitsReference } = await import("./generate/limits-reference.ts");
  const references = new Map([
    ...generateLimitsReference(),
    ...generateComposeReference(),
    ...generateFileReference(),
    ...generateConfigurationReference(),
    ...(await generateCliReference()),
  ]);
  if (!(await bringUpToDate(references, [], check))) return 1;
  const { generateDashboards, dashboardsFolder } = await import("./dashboards/generate.ts");
  return (await bringUpToDate(generateDashboards(), [dashboardsFolder], check)) ? 0 : 1;
}

/** @returns false if something is outdated and must not be written */
async function bringUpToDate(files: GeneratedFiles, ownedFolders: readonly string[], check: boolean): Promise<boolean> {
  const differences = await compareOutput(root, files, ownedFolders);
  for (const { path, kind } of differences) process.stdout.write(`${kind} ${path}\n`);
  if (check) {
    if (differences.length > 0)
      process.stderr.write("Generated files are out of date: run `npm run generate` and commit the result.\n");
    return differences.length === 0;
  }
  await applyOutput(root, files, differences);
  process.stdout.write(`${files.size} generated files, ${differences.length} updated\n`);
  return true;
}

process.exitCode = await main(process.argv.slice(2));
