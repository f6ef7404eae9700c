/** Images that can be imported by name: the demo image, which is part of Blixard, and those in the site's catalog. */
import { existsSync, readFileSync } from "node:fs";
import { DEMO_IMAGE_DIR, DEMO_KERNEL, packagePath } from "#config/paths.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { CommandContext } from "../../context.ts";
import type { ImageToSend } from "./image-source.ts";

const DEMO_IMAGE = "demo";

export async function findKnownImage({ node }: CommandContext, name: string): Promise<ImageToSend | undefined> {
  if (name === DEMO_IMAGE) return findDemoImage();
  const catalog = await node.client(ImageService).listCatalogImages({});
  const found = catalog.images.find((image) => image.name === name);
  if (found === undefined) return undefined;
  return {
    disk: found.disk,
    sha256: found.sha256 || undefined,
    sha512: found.sha512 || undefined,
    guestAgent: false,
  };
}

/** @throws BlixardError TOOL_MISSING in a checkout without setup */
export function findDemoImage(): ImageToSend {
  const folder = packagePath(DEMO_IMAGE_DIR);
  const cmdline = `${folder}/cmdline`;
  if (!existsSync(cmdline)) {
    throw new BlixardError("TOOL_MISSING", "the demo image has not been built", {
      hint: "Run `npm run setup` in the directory of Blixard.",
    });
  }
  return {
    kernel: packagePath(DEMO_KERNEL),
    initrd: `${folder}/initrd.cpio.gz`,
    cmdline: readFileSync(cmdline, "utf8").trim(),
    guestAgent: true,
    isBuiltIn: true,
  };
}
