/** `blixard image list`, `share`, `unshare`, `delete` and `catalog` */
import {
  type CatalogImage,
  DeleteImageResponseSchema,
  type Image,
  ImageService,
  ListCatalogImagesResponseSchema,
  ListImagesResponseSchema,
  ShareImageResponseSchema,
  UnshareImageResponseSchema,
} from "#gen/api/blixard/v1/image_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { digestText, filesText } from "#view/image-texts.ts";
import { ageText } from "#view/time.ts";
import { pagesOf } from "../../client/node-connection.ts";
import { defineCommand } from "../../command.ts";
import { allProjectsOption, changeOptions, nodeOptions } from "../../node-options.ts";
import { type Column, withProjectColumn } from "../../output/table.ts";

export const imageList = defineCommand({
  summary: "Lists images.",
  options: { allProjects: allProjectsOption, ...nodeOptions },
  examples: { "List all images": "blixard image list" },
  readOnly: true,
  run: async ({ node, io, printer }, _arguments, { allProjects }) => {
    const pages = await pagesOf(node.client(ImageService).listImages, { allProjects });
    const all = { images: pages.flatMap((page) => page.images) };
    const columns: readonly Column<Image>[] = [
      { title: "NAME", value: (image) => image.name },
      { title: "DIGEST", value: digestText },
      { title: "FILES", value: filesText },
      { title: "SIZE", align: "right", value: (image) => approximateSize(image.sizeBytes) },
      { title: "AGENT", value: (image) => (image.guestAgent ? "yes" : "no") },
      { title: "SHARED", value: ({ shared }) => (shared ? "yes" : "") },
      { title: "USED BY", value: (image) => image.usedBy.join(" ") },
      { title: "AGE", align: "right", value: (image) => ageText(image.createTime, io.now()) },
    ];
    await printer.list(ListImagesResponseSchema, all, {
      rows: all.images,
      columns: withProjectColumn(columns, allProjects),
      whenEmpty: "There are no images. `blixard image catalog` lists some that you can import.",
    });
  },
});

const shape = {
  arguments: { image: { description: "Name of the image or template.", complete: "image" } },
  options: changeOptions,
} as const;

export const imageShare = defineCommand({
  summary: "Lets all projects use an image or a template.",
  ...shape,
  description:
    "The shared image is a copy that belongs to no project, and needs no more space. A project's own image hides a shared one with the same name. Everybody can then read its content, which for a template includes the guest's memory and settings.",
  examples: { "Let all projects use an image": "blixard image share debian-13" },
  run: async ({ node, printer }, { image: name }, { operationId = "" }) => {
    const response = await node.client(ImageService).shareImage({ name, operationId });
    await printer.outcome(ShareImageResponseSchema, response, `${name} is shared with all projects`);
  },
});

export const imageUnshare = defineCommand({
  summary: "Deletes the shared copy of an image or a template.",
  ...shape,
  description: "The command is refused while a VM uses the shared copy. The project that had the image keeps its own.",
  examples: { "Delete the shared copy of an image": "blixard image unshare debian-13" },
  run: async ({ node, printer }, { image: name }, { operationId = "" }) => {
    const response = await node.client(ImageService).unshareImage({ name, operationId });
    await printer.outcome(UnshareImageResponseSchema, response, `${name} is no longer shared`);
  },
});

export const imageDelete = defineCommand({
  summary: "Deletes an image that no VM uses.",
  description: "The command is refused while a VM uses the image.",
  arguments: { image: { description: "Name of the image.", complete: "image" } },
  options: changeOptions,
  examples: { "Delete an image": "blixard image delete demo" },
  run: async ({ node, printer, trace }, { image }, { operationId = "" }) => {
    trace.setAttribute("blixard.image.name", image);
    const response = await node.client(ImageService).deleteImage({ name: image, operationId });
    await printer.outcome(DeleteImageResponseSchema, response, `${image} is deleted`);
  },
});

export const imageCatalog = defineCommand({
  summary: "Lists well-known images that can be imported by name.",
  description:
    "`blixard image import NAME` downloads one of them and checks it. The node's configuration can replace the list: see `images.catalog_file`.",
  options: nodeOptions,
  examples: { "List well-known images": "blixard image catalog" },
  readOnly: true,
  run: async ({ node, printer }) => {
    const response = await node.client(ImageService).listCatalogImages({});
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
