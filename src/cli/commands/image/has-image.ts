import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { pagesOf } from "../../client/node-connection.ts";
import type { CommandContext } from "../../context.ts";

/** Returns whether an image or a template has this name. `GetImage` would leave a failed call in the trace. */
export async function hasImage({ node }: Pick<CommandContext, "node">, name: string): Promise<boolean> {
  const pages = await pagesOf(node.client(ImageService).listImages, {});
  return pages.some(({ images }) => images.some((image) => image.name === name));
}
