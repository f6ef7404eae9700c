// Bundles the pages of the web console for the browser.

import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { type OutputChunk, rolldown } from "rolldown";

const repositoryDir = join(import.meta.dirname, "..");
const pagesDir = join(repositoryDir, "src", "web", "pages");
const COPIED = ["index.html", "console.css", "icon.svg"];

/** Their files, by name. */
export async function bundlePages(): Promise<ReadonlyMap<string, Uint8Array>> {
  const copied = COPIED.map(async (name) => [name, await readFile(join(pagesDir, name))] as const);
  return new Map([["console.js", Buffer.from((await bundleScript()).code)], ...(await Promise.all(copied))]);
}

export async function bundleScript(): Promise<OutputChunk> {
  await using bundle = await rolldown({
    cwd: repositoryDir,
    platform: "browser",
    input: join(pagesDir, "main.tsx"),
  });
  const { output } = await bundle.generate({ format: "esm", minify: true, codeSplitting: false });
  return output[0];
}
