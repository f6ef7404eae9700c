/** `blixard template list` */
import { pagesOf } from "../../client/node-connection.ts";
import { create } from "@bufbuild/protobuf";
import { ListTemplatesResponseSchema, type Template, TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { defineCommand } from "../../command.ts";
import { allProjectsOption, nodeOptions } from "../../node-options.ts";
import { type Column, withProjectColumn } from "../../output/table.ts";
import { ageText } from "#view/time.ts";
import { bootText, machineText } from "#view/image-texts.ts";

export const templateList = defineCommand({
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
