/** Container images whose only program is BusyBox. They import and boot in seconds. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { findTool } from "#process/find-tool.ts";
import { imageTools } from "./image-files.ts";
import { archiveOfLayers, type LayerEntry, tarOf } from "./layer-image.ts";
import type { TestNode } from "./test-node.ts";

/** @param config replaces fields of the image's config. By default, its program waits for its end */
export async function importShellImage(
  node: Pick<TestNode, "directory" | "json">,
  name: string,
  config: object = {},
  files: readonly LayerEntry[] = [],
): Promise<void> {
  const shell = { name: "bin/sh", mode: 0o755, content: await readFile(findTool("busybox", imageTools.tools)) };
  const layer = tarOf([shell, ...files]);
  const Cmd = ["sh", "-c", "trap exit TERM; while :; do sleep 1; done"];
  const path = join(node.directory, `${name}.tar`);
  await writeFile(path, archiveOfLayers([layer], { fields: { config: { Cmd, ...config } } }));
  await node.json(["image", "import", name, path]);
}
