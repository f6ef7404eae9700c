/** Builds the image of `examples/shop/` into the cache. The first build needs the network, so it is a need of its tests. */
import { createHash } from "node:crypto";
import { globSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { findTool } from "#process/find-tool.ts";
import { findGo } from "../../scripts/stack/find-go.ts";
import { buildInCache } from "./debian-tree.ts";
import { imageTools } from "./image-files.ts";

export const SHOP_DIR = join(import.meta.dirname, "../../examples/shop");

/** Resolves with the folder of the OCI layout. */
export async function buildShopImage(): Promise<string> {
  const content = createHash("sha256");
  for (const path of globSync(`${SHOP_DIR}/{build,go.*,*.go}`).toSorted()) content.update(readFileSync(path));
  const go = await findGo({ path: process.env["PATH"] ?? "" });
  const folders = [go.path, findTool("umoci", imageTools.tools)].map((path) => dirname(path));
  const args = [folders.join(":"), SHOP_DIR, content.digest("hex")];
  return join(await buildInCache("shop", `PATH=$1:$PATH "$2/build" image`, args), "image");
}
