/** `blixard template list`, `delete` and `get` */
import { create } from "@bufbuild/protobuf";
import { DeleteImageResponseSchema, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import {
  GetTemplateResponseSchema,
  ListTemplatesResponseSchema,
  type Template,
  TemplateService,
} from "#gen/api/blixard/v1/template_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { bootText, machineText } from "#view/image-texts.ts";
import { ageText, timestampText } from "#view/time.ts";
import { pagesOf } from "../../client/node-connection.ts";
import { defineCommand } from "../../command.ts";
import { allProjectsOption, changeOptions, nodeOptions } from "../../node-options.ts";
import { type Column, renderProperties, type TableLayout, withProjectColumn } from "../../output/table.ts";

export const templateList = defineCommand({
  summary: "Lists templates.",
  options: { allProjects: allProjectsOption, ...nodeOptions },
  examples: [{ command: "blixard template list", explanation: "List all templates" }],
  readOnly: true,
  run: async ({ node, io, printer, signal }, _arguments, { allProjects }) => {
    const templates = await node.client(TemplateService);
    const all = create(ListTemplatesResponseSchema);
    const pages = pagesOf((pageToken) => templates.listTemplates({ allProjects, pageToken }, { signal }));
    for await (const page of pages) all.templates.push(...page.templates);
    const columns: readonly Column<Template>[] = [
      { title: "NAME", value: (template) => template.name },
      { title: "MEMORY", align: "right", value: ({ spec }) => approximateSize(Number(spec?.memoryBytes ?? 0n)) },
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

export const templateGet = defineCommand({
  summary: "Shows a template.",
  description:
    "Machine and processor are what a node needs to continue the saved guest. On other nodes, VMs from the template boot from its disk.",
  arguments: { template: { description: "Name of the template.", complete: "template" } },
  options: nodeOptions,
  examples: [{ command: "blixard template get web-ready", explanation: "Show a template" }],
  readOnly: true,
  run: async ({ node, printer, signal }, { template: name }) => {
    const templates = await node.client(TemplateService);
    const response = await templates.getTemplate({ name }, { signal });
    const { template } = response;
    await printer.message(GetTemplateResponseSchema, response, (layout) =>
      template === undefined ? [] : details(template, layout),
    );
  },
});

function details(template: Template, layout: TableLayout): readonly string[] {
  const { spec, machine } = template;
  const properties: readonly (readonly [string, string])[] = [
    ["Name", template.name],
    ["Digest", template.digest],
    ["Size", approximateSize(Number(template.sizeBytes))],
    ["vCPUs", String(spec?.vcpus ?? "")],
    ["Memory", approximateSize(Number(spec?.memoryBytes ?? 0n))],
    ["Network", spec?.network?.kind.case ?? "none"],
    ["Made from", template.fromImage ? `image ${spec?.image}` : `a running VM of image ${spec?.image}`],
    ["Machine", machineText(template)],
    ["Processor", machine?.cpu ?? ""],
    ["Boot", bootText(template)],
    ["Used by", template.usedBy.join(" ")],
    ["Created", timestampText(template.createTime)],
  ];
  return renderProperties(properties, layout);
}
