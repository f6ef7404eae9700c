import { createHash } from "node:crypto";
import { join } from "node:path";
import { isMap, isSeq, parseDocument } from "yaml";
import type { CollectorRecipe, ModuleRecipe, Program } from "./programs.ts";

/** Increase this number when the build steps change. Everything is then built again. */
const PLAN_VERSION = 1;

const BUILDER = "go.opentelemetry.io/collector/cmd/builder";
const COMPILING = "compiling (some minutes the first time)";

/**
 * `-mod=mod` may add to go.sum, because these projects omit what only their tests need. `-p=2` limits the number of
 * compilers.
 */
const BUILD = ["go", "build", "-mod=mod", "-p", "2", "-trimpath"];

/** Inputs of a build in addition to its entry in the table. */
export interface BuildInputs {
  /** Text of `deploy/otel-collector/builder.yaml`. */
  readonly manifest: string;
  /** Text of `checksums/<name>.sum`, if it exists. Downloads must have these checksums. */
  readonly checksums?: string;
}

export type BuildStep =
  | { readonly kind: "write"; readonly file: string; readonly text: string }
  /** Copy of the unpacked module, with write permission. */
  | { readonly kind: "copy_module"; readonly module: string; readonly version: string; readonly to: string }
  | {
      readonly kind: "run";
      readonly says: string;
      readonly cwd: string;
      /** The first word is `go`, or a file that an earlier step created. */
      readonly argv: readonly string[];
    };

export interface BuildPlan {
  readonly steps: readonly BuildStep[];
  /** Path of the executable. */
  readonly output: string;
}

/** Name of its folder in the cache. It changes with the recipe, the manifest and the checksums. */
export function cacheFolderName(program: Program, inputs: BuildInputs): string {
  const material = [
    PLAN_VERSION,
    program,
    program.recipe.kind === "collector" ? inputs.manifest : "",
    inputs.checksums,
  ];
  const hash = createHash("sha256").update(JSON.stringify(material)).digest("hex").slice(0, 12);
  return `${program.name}-${program.version}-${hash}`;
}

/** @param workDir an empty folder */
export function planBuild(program: Program, inputs: BuildInputs, workDir: string): BuildPlan {
  const output = join(workDir, "bin", program.executable);
  const { recipe } = program;
  const steps =
    recipe.kind === "collector"
      ? planCollector(program, recipe, inputs, workDir, output)
      : planModule(recipe, workDir, output);
  return { steps, output };
}

function planCollector(
  program: Program,
  recipe: CollectorRecipe,
  inputs: BuildInputs,
  workDir: string,
  output: string,
): BuildStep[] {
  const builderDir = join(workDir, "builder");
  const sourceDir = join(workDir, "source");
  const builder = join(builderDir, "builder");
  const manifestFile = join(workDir, "manifest.yaml");
  const checksums = (folder: string): BuildStep[] =>
    inputs.checksums === undefined ? [] : [{ kind: "write", file: join(folder, "go.sum"), text: inputs.checksums }];
  return [
    // In a separate module, so that the checksums also apply to the builder.
    {
      kind: "write",
      file: join(builderDir, "go.mod"),
      text: `module builder\n\ngo 1.26\n\nrequire ${BUILDER} v${program.version}\n`,
    },
    ...checksums(builderDir),
    run(`building the Collector builder ${program.version}`, builderDir, [...BUILD, "-o", builder, BUILDER]),
    {
      kind: "write",
      file: manifestFile,
      text: adaptManifest(inputs.manifest, { ...recipe, version: program.version, sourceDir }),
    },
    ...checksums(sourceDir),
    run("resolving its modules", workDir, [builder, "--config", manifestFile, "--skip-compilation"]),
    run(COMPILING, sourceDir, [...BUILD, ...tagsOf(recipe), "-ldflags=-s -w", "-o", output, "."]),
  ];
}

function planModule(recipe: ModuleRecipe, workDir: string, output: string): BuildStep[] {
  const sourceDir = join(workDir, "source");
  return [
    { kind: "copy_module", module: recipe.module, version: recipe.moduleVersion, to: sourceDir },
    run(COMPILING, sourceDir, [...BUILD, ...tagsOf(recipe), "-o", output, recipe.package]),
  ];
}

function tagsOf({ tags }: CollectorRecipe | ModuleRecipe): readonly string[] {
  return tags === undefined ? [] : ["-tags", tags.join(",")];
}

function run(says: string, cwd: string, argv: readonly string[]): BuildStep {
  return { kind: "run", says, cwd, argv };
}

interface ManifestChange {
  readonly version: string;
  readonly additions: CollectorRecipe["additions"];
  readonly omissions?: CollectorRecipe["omissions"];
  /** Folder for the builder's output. */
  readonly sourceDir: string;
}

/** The shipped manifest with other versions, other components and another output folder. */
export function adaptManifest(
  manifest: string,
  { version, additions, omissions = [], sourceDir }: ManifestChange,
): string {
  const document = parseDocument(manifest);
  if (document.errors.length > 0 || !isMap(document.contents)) throw new Error("the manifest is not a YAML mapping");
  document.setIn(["dist", "output_path"], sourceDir);
  document.setIn(["dist", "version"], version);
  for (const { key, value } of document.contents.items) {
    if (!isSeq(value)) continue;
    value.items = value.items.filter(
      (item) => !isMap(item) || !omissions.includes(String(item.get("gomod")).replace(/ v\S+$/, "")),
    );
    for (const [index] of value.items.entries()) {
      const path = [String(key), index, "gomod"];
      document.setIn(path, String(document.getIn(path)).replace(/ v\S+$/, ` v${version}`));
    }
  }
  for (const [section, modules] of Object.entries(additions)) {
    for (const module of modules) {
      if (!document.has(section)) document.set(section, document.createNode([]));
      document.addIn([section], document.createNode({ gomod: `${module} v${version}` }));
    }
  }
  return document.toString();
}
