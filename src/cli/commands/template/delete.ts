/** `blixard template delete` */
import { DeleteImageResponseSchema, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";

export const templateDelete = defineCommand({
  description: "The command is refused while a VM uses the template.",
  arguments: { template: { description: "Name of the template.", complete: "template" } },
  options: { operationId: operationIdOption, ...nodeOptions },
  examples: [{ command: "blixard template delete web-ready", explanation: "Delete a template" }],
  run: async ({ node, printer, signal, trace }, { template: name }, { operationId = "" }) => {
    trace.setAttribute("blixard.image.name", name);
    // A template is an image. An image that is no template is not deleted by mistake; a retry finds neither.
    if (operationId === "") await (await node.client(TemplateService)).getTemplate({ name }, { signal });
    const images = await node.client(ImageService);
    const response = await images.deleteImage({ name, operationId }, { signal });
    await printer.outcome(DeleteImageResponseSchema, response, `${name} is deleted`);
  },
});
