/** Puts container images into the registry of a test. Each function resolves with the name of its image. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { findTool } from "#process/find-tool.ts";
import { imageTools } from "./image-files.ts";
import { tarOf } from "./layer-image.ts";
import type { RegistryDouble } from "./registry-double.ts";

interface Descriptor {
  readonly mediaType: string;
  readonly digest: string;
}

const MANIFEST = "application/vnd.oci.image.manifest.v1+json";

/** It has only a shell. @param config as in the configuration of an image, such as `Volumes` */
export async function publishShell(registry: RegistryDouble, tag: string, config: object = {}): Promise<string> {
  const shell = { name: "bin/sh", mode: 0o755, content: await readFile(findTool("busybox", imageTools.tools)) };
  const layer = registry.store(tarOf([shell]), "application/vnd.oci.image.layer.v1.tar");
  const traits = { architecture: "amd64", os: "linux", config, rootfs: { type: "layers", diff_ids: [layer.digest] } };
  const stored = registry.store(traits, "application/vnd.oci.image.config.v1+json");
  const manifest = { schemaVersion: 2, mediaType: MANIFEST, config: stored, layers: [layer] };
  return tagged(registry, tag, registry.store(manifest, MANIFEST));
}

/** @param folder an OCI layout with one image */
export async function publishLayout(registry: RegistryDouble, tag: string, folder: string): Promise<string> {
  const { manifest, config, layers } = await readLayout(folder);
  for (const part of [manifest, config, ...layers]) registry.store(await readFile(part.path), part.mediaType);
  return tagged(registry, tag, manifest);
}

async function readLayout(folder: string) {
  const located = (part: Descriptor) => ({ ...part, path: join(folder, "blobs", ...part.digest.split(":")) });
  const index: { manifests: [Descriptor] } = JSON.parse(await readFile(join(folder, "index.json"), "utf8"));
  const manifest = located(index.manifests[0]);
  const image: { config: Descriptor; layers: Descriptor[] } = JSON.parse(await readFile(manifest.path, "utf8"));
  return { manifest, config: located(image.config), layers: image.layers.map(located) };
}

function tagged(registry: RegistryDouble, tag: string, { digest }: Descriptor): string {
  registry.tag(tag, digest);
  return `${registry.host}/team/app:${tag}`;
}
