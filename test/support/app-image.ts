/** Versions of a container image that differ only in their highest layer, as most builds of an application do. */
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { findTool } from "#process/find-tool.ts";
import { imageTools } from "./image-files.ts";
import { archiveOfLayers, type LayerEntry, type LayerImageOptions, tarOf } from "./layer-image.ts";

const FILES_PER_FOLDER = 8;

/** Half of each file is random, so gzip about halves it, as it does a real system. */
export function aLayer(folder: string, sizeBytes: number, fileCount: number): Buffer {
  const fileBytes = Math.floor(sizeBytes / fileCount);
  return tarOf(
    Array.from({ length: fileCount }, (_, index): LayerEntry => {
      const content = Buffer.alloc(fileBytes, "text ").fill(randomBytes(fileBytes >> 1), 0, fileBytes >> 1);
      return { name: `${folder}/${Math.floor(index / FILES_PER_FOLDER)}/file-${index}`, content };
    }),
  );
}

/** Its program is a shell that waits. `/version` has the text. */
export function archiveOfApp(layers: readonly Buffer[], version: string, options: LayerImageOptions = {}): Buffer {
  const shell = { name: "bin/sh", mode: 0o755, content: readFileSync(findTool("busybox", imageTools.tools)) };
  const config = { Cmd: ["/bin/sh", "-c", "trap exit TERM; sleep 86400 & wait"] };
  const all = [tarOf([shell]), ...layers, tarOf([{ name: "version", content: version }])];
  return archiveOfLayers(all, { fields: { config }, ...options });
}
