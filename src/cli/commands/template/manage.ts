/** `blixard template list`, `delete` and `get` */
import { DeleteImageResponseSchema, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import {
  GetTemplateResponseSchema,
  ListTemplatesResponseSchema,
  type Template,
  TemplateService,
} from "#gen/api/blixard/v1/template_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { bootText, machineText, templateProperties } from "#view/image-texts.ts";
import { ageText } from "#view/time.ts";
import { pagesOf } from "../../client/node-connection.ts";
import { defineCommand } from "../../command.ts";
import { allProjectsOption, changeOptions, nodeOptions } from "../../node-options.ts";
import { type Column, renderProperties, withProjectColumn } from "../../output/table.ts";

export const templateList = defineCommand({
  summary: "Lists templates.",
  options: { allProjects: allProjectsOption, ...nodeOptions },
  examples: { "List all templates": "blixard template list" },
  readOnly: true,
  run: async ({ node, io, printer }, _arguments, { allProjects }) => {
    const pages = await pagesOf(node.client(TemplateService).listTemplates, { allProjects });
    const all = { templates: pages.flatMap((page) => page.templates) };
    const columns: readonly Column<Template>[] = [
      { title: "NAME", value: (template) => template.name },
      { title: "MEMORY", align: "right", value: ({ spec }) => approximateSize(spec?.memoryBytes ?? 0n) },
      { title: "MACHINE", value: machineText },
      { title: "BOOT", align: "right", value: bootText },
      { title: "SHARED", value: ({ shared }) => (shared ? "yes" : "") },
      { title: "USED BY", value: (template) => template.usedBy.join(" ") },
      { title: "AGE", align: "right", value: (template) => ageText(template.createTime, io.now()) },
    ];
    await printer.list(ListTemplatesResponseSchema, all, {
      rows: all.templates,
      columns: withProjectColumn(columns, allProjects),
      whenEmpty: "There are no templates. `blixard template create NAME --vm VM` adds one.",
    });
  },
});

export const templateDelete = defineCommand({
  summary: "Deletes a template that no VM uses.",
  description: "The command is refused while a VM uses the template.",
  arguments: { template: { description: "Name of the template.", complete: "template" } },
  options: changeOptions,
  examples: { "Delete a template": "blixard template delete web-ready" },
  run: async ({ node, printer, trace }, { template: name }, { operationId = "" }) => {
    trace.setAttribute("blixard.image.name", name);
    // A template is an image. An image that is no template is not deleted by mistake; a retry finds neither.
    if (operationId === "") await node.client(TemplateService).getTemplate({ name });
    const response = await node.client(ImageService).deleteImage({ name, operationId });
    await printer.outcome(DeleteImageResponseSchema, response, `${name} is deleted`);
  },
});

export const templateGet = defineCommand({
  summary: "Shows a template.",
  description:
    "Machine and processor are what a node needs to continue the saved guest. On other nodes, VMs from the template boot from its disk.",
  arguments: { template: { description: "Name of the template.", complete: "template" } },
  options: nodeOptions,
  examples: { "Show a template": "blixard template get web-ready" },
  readOnly: true,
  run: async ({ node, printer }, { template: name }) => {
    const response = await node.client(TemplateService).getTemplate({ name });
    await printer.message(GetTemplateResponseSchema, response, (layout) =>
      renderProperties(templateProperties(response), layout),
    );
  },
});
