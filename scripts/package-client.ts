// `npm run package:client`: builds the npm package of the client for programs, and prints its path.
//
//   npm run package:client                      blixard-client-VERSION.tgz in the checkout
//   npm run package:client -- --out=DIRECTORY

import { copyFile, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { rolldown } from "rolldown";
import { version } from "#cli/version.ts";
import { describePackage, packFolder } from "./package/pack-folder.ts";
import { listBundledParts } from "./package/parts.ts";

const repositoryDir = join(import.meta.dirname, "..");
const sourceDir = join(repositoryDir, "src/sdk");

/** The bundle contains all that the client needs, so the package has no dependencies. */
const manifest = {
  name: "blixard-client",
  version,
  description: "Creates sandboxes in a Blixard cluster, runs commands in them, and copies files.",
  license: "Apache-2.0",
  type: "module",
  engines: { node: ">=20.12" },
  exports: { types: "./client.d.ts", default: "./client.js" },
  types: "./client.d.ts",
};

/** Writes the files of the package into a folder. */
export async function buildClient(dir: string): Promise<void> {
  // The client runs on its user's Node.js, not on the pinned one.
  await using bundle = await rolldown({
    cwd: repositoryDir,
    input: join(sourceDir, "main.ts"),
    platform: "node",
    transform: { target: "node20" },
  });
  const { output } = await bundle.write({
    file: join(dir, "client.js"),
    codeSplitting: false,
    comments: { jsdoc: false },
  });
  const declarations = [
    '/// <reference lib="esnext.disposable" />',
    await readFile(join(sourceDir, "types.ts"), "utf8"),
    ...["connect", "BlixardError"].map((name) => `export declare const ${name}: Exports["${name}"];`),
  ];
  await writeFile(join(dir, "client.d.ts"), `${declarations.join("\n")}\n`);
  await describePackage(dir, "library", manifest, listBundledParts(output[0].moduleIds));
  await copyFile(join(sourceDir, "README.md"), join(dir, "README.md"));
}

/** Resolves with the path of the archive. */
export function packClient(outDir: string): Promise<string> {
  return packFolder(manifest.name, outDir, buildClient);
}

if (import.meta.main) {
  const { values } = parseArgs({ options: { out: { type: "string", default: repositoryDir } } });
  console.log(await packClient(values.out));
}
