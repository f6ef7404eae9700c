/** `blixard image share` and `blixard image unshare` */
import { ImageService, ShareImageResponseSchema, UnshareImageResponseSchema } from "#gen/api/blixard/v1/image_pb.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";

const shape = {
  arguments: { image: { description: "Name of the image or template.", complete: "image" } },
  options: { operationId: operationIdOption, ...nodeOptions },
} as const;

export const imageShare = defineCommand({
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
  ...shape,
  description: "The command is refused while a VM uses the shared copy. The project that had the image keeps its own.",
  examples: [{ command: "blixard image unshare debian-13", explanation: "Delete the shared copy of an image" }],
  run: async ({ node, printer, signal }, { image: name }, { operationId = "" }) => {
    const response = await (await node.client(ImageService)).unshareImage({ name, operationId }, { signal });
    await printer.outcome(UnshareImageResponseSchema, response, `${name} is no longer shared`);
  },
});
