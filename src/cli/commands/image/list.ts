/** `blixard image list` */
import { pagesOf } from "../../client/node-connection.ts";
import { create } from "@bufbuild/protobuf";
import { ImageService, ListImagesResponseSchema, type Image } from "#gen/api/blixard/v1/image_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { defineCommand } from "../../command.ts";
import { allProjectsOption, nodeOptions } from "../../node-options.ts";
import { digestText, filesText } from "#view/image-texts.ts";
import { type Column, withProjectColumn } from "../../output/table.ts";
import { ageText } from "#view/time.ts";

export const imageList = defineCommand({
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
