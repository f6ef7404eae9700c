/** The demo image for tests: the one that the setup built, or a new one if its sources have changed since. */
import { rmSync } from "node:fs";
import { mkdtemp, readFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DEMO_IMAGE_DIR, DEMO_KERNEL } from "#config/paths.ts";
import { buildRuntime } from "../../guest/kernel/build.ts";
import { buildDemoImage, type DemoImage } from "../../images/demo/build.ts";
import { findCacheDir } from "../../scripts/setup/cache-dir.mjs";
import { createDemoImageStep } from "../../scripts/setup/guest-steps.mjs";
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
    return {
      kernelPath: join(repositoryDir, DEMO_KERNEL),
      initrdPath: join(repositoryDir, DEMO_IMAGE_DIR, "initrd.cpio.gz"),
      commandLine: (await readFile(join(repositoryDir, DEMO_IMAGE_DIR, "cmdline"), "utf8")).trim(),
    };
  }
  const outDir = await mkdtemp(join(tmpdir(), "blixard-demo-image-"));
  process.once("exit", () => rmSync(outDir, { recursive: true, force: true }));
  await buildRuntime({ cacheDir, outDir });
  return buildDemoImage(outDir, outDir);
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
