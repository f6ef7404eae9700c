/** `blixard template list` */
import { pagesOf } from "../../client/node-connection.ts";
import { create } from "@bufbuild/protobuf";
import { ListTemplatesResponseSchema, type Template, TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { defineCommand } from "../../command.ts";
import { allProjectsOption, nodeOptions } from "../../node-options.ts";
import { renderTable, type TableLayout, withProjectColumn } from "../../output/table.ts";
import { ageText } from "#view/time.ts";
import { bootText, machineText } from "#view/image-texts.ts";

export const templateList = defineCommand({
  arguments: {},
  options: { allProjects: allProjectsOption, ...nodeOptions },
  examples: [{ command: "blixard template list", explanation: "List all templates" }],
  readOnly: true,
  run: async ({ node, io, printer, signal }, _arguments, { allProjects }) => {
    const templates = await node.client(TemplateService);
    const all = create(ListTemplatesResponseSchema);
    const pages = pagesOf((pageToken) => templates.listTemplates({ allProjects, pageToken }, { signal }));
    for await (const page of pages) all.templates.push(...page.templates);
    await printer.message(ListTemplatesResponseSchema, all, (layout) =>
      table(all.templates, io.now(), layout, allProjects),
    );
  },
});

function table(
  templates: readonly Template[],
  nowMs: number,
  layout: TableLayout,
  allProjects: boolean,
): readonly string[] {
  if (templates.length === 0) return ["There are no templates. `blixard template create NAME --vm VM` adds one."];
  return renderTable(
    withProjectColumn<Template>(
      [
        { title: "NAME", value: (template) => template.name },
        { title: "MEMORY", align: "right", value: ({ spec }) => approximateSize(Number(spec?.memoryBytes ?? 0n)) },
        { title: "MACHINE", value: machineText },
        { title: "BOOT", align: "right", value: bootText },
        { title: "SHARED", value: ({ shared }) => (shared ? "yes" : "") },
        { title: "USED BY", value: (template) => template.usedBy.join(" ") },
        { title: "AGE", align: "right", value: (template) => ageText(template.createTime, nowMs) },
      ],
      allProjects,
    ),
    templates,
    layout,
  );
}
