/** The demo image for tests: the one that the setup built, or a new one if its sources have changed since. */
import { rmSync } from "node:fs";
import { mkdtemp, readFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buildDemoImage, type DemoImage } from "../../guest/kernel/build.ts";
import { findCacheDir } from "../../scripts/setup/cache-dir.mjs";
import { createDemoImageStep } from "../../scripts/setup/demo-image-step.mjs";
import type { TestNode } from "./test-node.ts";

const repositoryDir = join(import.meta.dirname, "../..");

let found: Promise<DemoImage> | undefined;

export function demoImage(): Promise<DemoImage> {
  found ??= findOrBuild();
  return found;
}

async function findOrBuild(): Promise<DemoImage> {
  const cacheDir = findCacheDir(process.env);
  const setup = createDemoImageStep({ repositoryDir, cacheDir, pinnedNode: process.execPath });
  if (setup.findMissing().length === 0) {
    const directory = join(repositoryDir, "images", "demo", "built");
    const commandLinePath = join(directory, "cmdline");
    return {
      kernelPath: join(directory, "vmlinux"),
      initrdPath: join(directory, "initrd.cpio.gz"),
      commandLinePath,
      commandLine: (await readFile(commandLinePath, "utf8")).trim(),
    };
  }
  const outDir = await mkdtemp(join(tmpdir(), "blixard-demo-image-"));
  process.once("exit", () => rmSync(outDir, { recursive: true, force: true }));
  return buildDemoImage({ cacheDir, outDir });
}

export async function importDemoImage(node: TestNode, name = "demo", more: readonly string[] = []): Promise<void> {
  const image = await demoImage();
  await node.json([
    "image",
    "import",
    name,
    "--kernel",
    image.kernelPath,
    "--initrd",
    image.initrdPath,
    "--cmdline",
    image.commandLine,
    "--guest-agent",
    ...more,
  ]);
}
