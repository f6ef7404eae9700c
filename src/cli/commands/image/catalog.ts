/** `blixard image catalog` */
import { type CatalogImage, ImageService, ListCatalogImagesResponseSchema } from "#gen/api/blixard/v1/image_pb.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";

export const imageCatalog = defineCommand({
  description:
    "`blixard image import NAME` downloads one of them and checks it. The node's configuration can replace the list: see `images.catalog_file`.",
  options: nodeOptions,
  examples: [{ command: "blixard image catalog", explanation: "List well-known images" }],
  readOnly: true,
  run: async ({ node, printer, signal }) => {
    const images = await node.client(ImageService);
    const response = await images.listCatalogImages({}, { signal });
    await printer.list(ListCatalogImagesResponseSchema, response, {
      rows: response.images,
      columns: [
        { title: "NAME", value: (image) => image.name },
        { title: "TITLE", value: (image) => image.title },
        { title: "CHECKSUM", value: checksumKind },
        { title: "DISK", value: (image) => image.disk },
      ],
      whenEmpty: "The catalog of this site is empty.",
    });
  },
});

function checksumKind({ sha256, sha512 }: CatalogImage): string {
  return sha512 !== "" ? "sha512" : sha256 !== "" ? "sha256" : "none";
}
