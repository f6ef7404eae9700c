/** The block node of an image's disk, below the overlay of a VM. Pure. */
import type { DiskBase } from "#model/image/image.ts";

/**
 * All VMs of the image share its pages in the host's cache. No backing file that a header names is ever opened.
 * @param filename of the disk itself. The jail must show the files of its layers at their paths
 */
export function baseNode({ format, layerPaths = [] }: Omit<DiskBase, "path">, filename: string): object {
  const node = { driver: format, "read-only": true, file: { driver: "file", filename, "read-only": true } };
  if (format === "raw") return node;
  const [next, ...lower] = layerPaths;
  return { ...node, backing: next === undefined ? null : baseNode({ format, layerPaths: lower }, next) };
}
