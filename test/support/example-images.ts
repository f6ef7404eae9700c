/** Builds the images of `examples/` into the cache. The first build needs the network, so it is a need of their tests. */
import { createHash } from "node:crypto";
import { globSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { findTool } from "#process/find-tool.ts";
import { findGo } from "../../scripts/stack/find-go.ts";
import { buildInCache } from "./debian-tree.ts";
import { imageTools } from "./image-files.ts";

const EXAMPLES_DIR = join(import.meta.dirname, "../../examples");
export const SHOP_DIR = join(EXAMPLES_DIR, "shop");

/** Resolves with the folder of the OCI layout, in which the image has the tag `shop`. */
export async function buildShopImage(): Promise<string> {
  const go = await findGo({ path: process.env["PATH"] ?? "" });
  return buildExample("shop", [go.path]);
}

/** Resolves with the folder of the OCI layout, in which the image has the tag `postgres`. */
export function buildPostgresImage(): Promise<string> {
  return buildExample("postgres", []);
}

async function buildExample(name: string, programs: readonly string[]): Promise<string> {
  const directory = join(EXAMPLES_DIR, name);
  const content = createHash("sha256");
  for (const path of globSync(`${directory}/!(*.md|*.toml)`).toSorted()) content.update(readFileSync(path));
  const folders = [...programs, findTool("umoci", imageTools.tools)].map((path) => dirname(path));
  const args = [folders.join(":"), directory, content.digest("hex")];
  return join(await buildInCache(name, `PATH=$1:$PATH "$2/build" image`, args), "image");
}
