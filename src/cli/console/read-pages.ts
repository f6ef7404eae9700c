/** Files of the web console, as the browser asks for them. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { packagePath } from "#config/paths.ts";
import type { PageFile } from "#web/server/console-server.ts";

const types: Readonly<Record<string, string>> = {
  "index.html": "text/html; charset=utf-8",
  "console.js": "text/javascript; charset=utf-8",
  "console.css": "text/css; charset=utf-8",
  "terminal.html": "text/html; charset=utf-8",
  "terminal.js": "text/javascript; charset=utf-8",
  "terminal.css": "text/css; charset=utf-8",
  "icon.svg": "image/svg+xml",
};

export async function readPages(): Promise<ReadonlyMap<string, PageFile>> {
  const bundled = import.meta.filename.endsWith(".ts") ? await bundleNow() : undefined;
  const files = new Map<string, PageFile>();
  for (const [name, type] of Object.entries(types)) {
    const content = bundled?.get(name) ?? (await readFile(join(packagePath("dist/web"), name)));
    files.set(name === "index.html" ? "/" : `/${name}`, { type, content });
  }
  return files;
}

/** The program runs from its source, so the pages must be from the source too. */
async function bundleNow(): Promise<ReadonlyMap<string, Uint8Array>> {
  const script = (await import(packagePath("scripts/bundle-pages.ts"))) as { readonly bundlePages: typeof bundleNow };
  return script.bundlePages();
}
