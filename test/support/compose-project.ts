/** Converts a Compose project whose files exist only for that moment. */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { getStaticTOMLValue, parseTOML } from "toml-eslint-parser";
import { convertCompose } from "#cli/compose/convert.ts";
import { ConfigError, formatProblem } from "#config/problem.ts";

export interface ComposeScene {
  /** By their paths in the folder `shop`. A path that ends with a slash is an empty folder. */
  readonly files?: Readonly<Record<string, string>>;
  /** Their texts follow that of compose.yaml, as with further `-f`. */
  readonly overrides?: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  readonly profiles?: readonly string[];
  readonly isPrinted?: boolean;
  readonly checkedImages?: readonly string[];
  readonly imageVolumes?: Readonly<Record<string, readonly string[]>>;
}

type Written = Readonly<Record<string, unknown>>;

/** @throws ConfigError */
export function convertProject(text: string, scene: ComposeScene = {}) {
  const { files = {}, overrides = [], environment = {}, profiles = [], isPrinted = false } = scene;
  using parent = mkdtempDisposableSync(join(tmpdir(), "blixard-compose-"));
  const folder = join(parent.path, "shop");
  for (const [name, content] of Object.entries({ ...files, "compose.yaml": text })) {
    mkdirSync(dirname(join(folder, `${name}x`)), { recursive: true });
    if (!name.endsWith("/")) writeFileSync(join(folder, name), content);
  }
  const further = overrides.map((each, index) => ({ path: join(folder, `override-${index + 1}.yaml`), text: each }));
  const request = { environment, envFiles: [], profiles };
  const { toml, file, notes } = convertCompose(
    { ...request, files: [{ path: join(folder, "compose.yaml"), text }, ...further] },
    {
      isPrinted,
      reachesLan: true,
      imageVolumes: new Map(Object.entries(scene.imageVolumes ?? {})),
      checkedImages: new Set(scene.checkedImages),
    },
  );
  const written = getStaticTOMLValue(parseTOML(toml)) as Readonly<Record<string, readonly Written[] | undefined>>;
  const missing = (name: string): never => assert.fail(`there is no ${name} in:\n${toml}`);
  return {
    toml,
    notes: notes.join("\n").replaceAll(`${folder}/`, ""),
    /** Returns the tables of a kind, as the TOML has them. */
    all: (kind: string): readonly Written[] => written[kind] ?? [],
    table: (kind: string, name: string): Written =>
      written[kind]?.find((each) => each["name"] === name) ?? missing(name),
    /** Returns the values that an apply sends. */
    sent: (kind: string, name: string): Written =>
      file.tables.find(({ format, declaration }) => format.kind === kind && declaration.name === name)?.values ??
      missing(name),
  };
}

/** Returns one line for each, which begins with the name of its file. */
export function problemsOfProject(text: string, scene: ComposeScene = {}): readonly string[] {
  try {
    convertProject(text, scene);
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    return error.problems.map((problem) => formatProblem(problem).replaceAll(/\S*\/shop\//g, ""));
  }
  return assert.fail("the project was accepted");
}
