/** `blixard image delete` */
import { DeleteImageResponseSchema, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";

export const imageDelete = defineCommand({
  description: "The command is refused while a VM uses the image.",
  arguments: { image: { description: "Name of the image.", complete: "image" } },
  options: { operationId: operationIdOption, ...nodeOptions },
  examples: [{ command: "blixard image delete demo", explanation: "Delete an image" }],
  run: async ({ node, printer, signal, trace }, { image }, { operationId = "" }) => {
    trace.setAttribute("blixard.image.name", image);
    const images = await node.client(ImageService);
    const response = await images.deleteImage({ name: image, operationId }, { signal });
    await printer.outcome(DeleteImageResponseSchema, response, `${image} is deleted`);
  },
});
