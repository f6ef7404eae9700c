/** `blixard template get` */
import { GetTemplateResponseSchema, type Template, TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { renderProperties, type TableLayout } from "../../output/table.ts";
import { timestampText } from "#view/time.ts";
import { bootText, machineText } from "#view/image-texts.ts";

export const templateGet = defineCommand({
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
