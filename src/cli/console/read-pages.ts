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
  const read = import.meta.filename.endsWith(".ts") ? await bundleNow() : readBuilt;
  const files = Object.entries(types).map(async ([name, type]): Promise<[string, PageFile]> => {
    return [name === "index.html" ? "/" : `/${name}`, { type, content: await read(name) }];
  });
  return new Map(await Promise.all(files));
}

type ReadPage = (name: string) => Promise<Uint8Array>;

const readBuilt: ReadPage = (name) => readFile(join(packagePath("dist/web"), name));

/** The program runs from its source, so the pages must be from the source too. */
async function bundleNow(): Promise<ReadPage> {
  const script = (await import(packagePath("scripts/bundle-pages.ts"))) as {
    readonly bundlePages: () => Promise<ReadonlyMap<string, Uint8Array>>;
  };
  const files = await script.bundlePages();
  return async (name) => files.get(name) ?? new Uint8Array();
}
