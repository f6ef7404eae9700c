/** `blixard service get`, which adds its health and the figures of the edge to what every kind shows. */
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { type MemberTraffic, UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import type { Kind } from "#kinds/kind.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { objectProperties } from "#view/object-texts.ts";
import { healthText } from "#view/service-summary.ts";
import { memberFigures, RECENT_TEXT, trafficProperties } from "#view/service-traffic.ts";
import { defineCommand } from "../command.ts";
import { nodeOptions } from "../node-options.ts";
import { type Column, renderProperties, tableBelow } from "../output/table.ts";
import { connect, nameArgument } from "./object-commands.ts";

const kind: Kind = serviceKind;
const memberColumns: readonly Column<MemberTraffic>[] = [
  { title: "VM", value: ({ vmName }) => vmName },
  ...memberFigures.map(([title, value]) => ({ title: title.toUpperCase(), align: "right" as const, value })),
];

export const serviceGet = defineCommand({
  summary: "Shows a service, its VMs, its health and its traffic.",
  description: `The figures cover what came through routes and published TCP ports in ${RECENT_TEXT}, on all nodes.`,
  arguments: { name: nameArgument(kind) },
  options: nodeOptions,
  examples: { "See which VM fails requests": "blixard service get web" },
  readOnly: true,
  async run(context, { name }) {
    const { node, printer } = context;
    const service = await connect(context, kind).get({ name }, {});
    const { id } = service.metadata;
    // The details matter most when something is wrong, so they do not depend on these calls.
    const ask = async <T>(call: () => Promise<T>) =>
      printer.format === "table" ? call().catch(() => undefined) : undefined;
    const [traffic, summaries] = await Promise.all([
      ask(() => node.client(UsageService).getServiceTraffic({ service: id })),
      ask(() => node.client(ExplainService).summarizeServices({ name: id })),
    ]);
    const properties = [
      ...objectProperties(kind, service, kind.warnings?.(service)),
      ...(summaries?.services ?? []).map((summary) => ["Health", healthText(summary)] as const),
      ...(traffic === undefined ? [] : trafficProperties(traffic)),
    ];
    await printer.message(kind.schema, service, (layout) => [
      ...renderProperties(properties, layout),
      ...tableBelow(traffic?.members ?? [], layout, memberColumns),
    ]);
  },
});
