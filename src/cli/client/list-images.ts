/** Reads the images with which an apply compares its files. */
import { type Image, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { type NodeConnection, pagesOf } from "./node-connection.ts";

/** @throws errors of the connection */
export async function listImages(node: NodeConnection, project: string): Promise<readonly Image[]> {
  const pages = await pagesOf(node.client(ImageService).listImages, { project }).catch((error: unknown) => {
    // The apply says why a project cannot be read, or creates it. After any other failure, its images would seem unchanged.
    if (fromRpcError(error).fault === "user") return [];
    throw error;
  });
  return pages.flatMap(({ images }) => images);
}
