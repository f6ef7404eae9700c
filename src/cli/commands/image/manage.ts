/** `blixard image list`, `share`, `unshare`, `delete` and `catalog` */
import { create } from "@bufbuild/protobuf";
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
  examples: [{ command: "blixard image list", explanation: "List all images" }],
  readOnly: true,
  run: async ({ node, io, printer, signal }, _arguments, { allProjects }) => {
    const images = await node.client(ImageService);
    const all = create(ListImagesResponseSchema);
    const pages = pagesOf((pageToken) => images.listImages({ allProjects, pageToken }, { signal }));
    for await (const page of pages) all.images.push(...page.images);
    const columns: readonly Column<Image>[] = [
      { title: "NAME", value: (image) => image.name },
      { title: "DIGEST", value: digestText },
      { title: "FILES", value: filesText },
      { title: "SIZE", align: "right", value: (image) => approximateSize(Number(image.sizeBytes)) },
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
  examples: [{ command: "blixard image share debian-13", explanation: "Let all projects use an image" }],
  run: async ({ node, printer, signal }, { image: name }, { operationId = "" }) => {
    const response = await (await node.client(ImageService)).shareImage({ name, operationId }, { signal });
    await printer.outcome(ShareImageResponseSchema, response, `${name} is shared with all projects`);
  },
});

export const imageUnshare = defineCommand({
  summary: "Deletes the shared copy of an image or a template.",
  ...shape,
  description: "The command is refused while a VM uses the shared copy. The project that had the image keeps its own.",
  examples: [{ command: "blixard image unshare debian-13", explanation: "Delete the shared copy of an image" }],
  run: async ({ node, printer, signal }, { image: name }, { operationId = "" }) => {
    const response = await (await node.client(ImageService)).unshareImage({ name, operationId }, { signal });
    await printer.outcome(UnshareImageResponseSchema, response, `${name} is no longer shared`);
  },
});

export const imageDelete = defineCommand({
  summary: "Deletes an image that no VM uses.",
  description: "The command is refused while a VM uses the image.",
  arguments: { image: { description: "Name of the image.", complete: "image" } },
  options: changeOptions,
  examples: [{ command: "blixard image delete demo", explanation: "Delete an image" }],
  run: async ({ node, printer, signal, trace }, { image }, { operationId = "" }) => {
    trace.setAttribute("blixard.image.name", image);
    const images = await node.client(ImageService);
    const response = await images.deleteImage({ name: image, operationId }, { signal });
    await printer.outcome(DeleteImageResponseSchema, response, `${image} is deleted`);
  },
});

export const imageCatalog = defineCommand({
  summary: "Lists well-known images that can be imported by name.",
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
