// Bundles the pages of the web console for the browser.

import { globSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { type OutputChunk, rolldown } from "rolldown";

const repositoryDir = join(import.meta.dirname, "..");
const pagesDir = join(repositoryDir, "src", "web", "pages");
const frameDir = join(pagesDir, "terminal-frame");
const modulesDir = join(repositoryDir, "node_modules");

/** Their files, by name. */
export async function bundlePages(): Promise<ReadonlyMap<string, Uint8Array>> {
  // Each folder has the styles of its subject. They follow those of the libraries, and those that all pages share.
  const ofSubjects = globSync("*/*.css", { cwd: pagesDir, exclude: ["parts", "terminal-frame"] }).toSorted();
  const styles = ["base.css", "parts/parts.css", ...ofSubjects].map((name) => join(pagesDir, name));
  const parts = {
    "index.html": [join(pagesDir, "index.html")],
    "icon.svg": [join(pagesDir, "icon.svg")],
    "console.css": [join(modulesDir, "uplot/dist/uPlot.min.css"), ...styles],
    "terminal.html": [join(frameDir, "terminal.html")],
    "terminal.css": [join(modulesDir, "@xterm/xterm/css/xterm.css"), join(frameDir, "terminal.css")],
  };
  const files = new Map<string, Uint8Array>();
  for (const [name, paths] of Object.entries(parts))
    files.set(name, Buffer.concat(await Promise.all(paths.map((path) => readFile(path)))));
  for (const [name, { code }] of await bundleScripts()) files.set(name, Buffer.from(code));
  return files;
}

export async function bundleScripts(): Promise<ReadonlyMap<string, OutputChunk>> {
  return new Map([
    ["console.js", await bundleScript(join(pagesDir, "main.tsx"), "esm")],
    // The frame has no origin, so it could load a module only with CORS.
    ["terminal.js", await bundleScript(join(frameDir, "main.ts"), "iife")],
  ]);
}

async function bundleScript(input: string, format: "esm" | "iife"): Promise<OutputChunk> {
  await using bundle = await rolldown({ cwd: repositoryDir, platform: "browser", input });
  const { output } = await bundle.generate({ format, minify: true, codeSplitting: false });
  return output[0];
}
