/** `blixard service get`, which adds the figures of the edge to what every kind shows. */
import { type MemberTraffic, UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import type { Kind } from "#kinds/kind.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { objectProperties } from "#view/object-texts.ts";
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
  summary: "Shows a service, its VMs and its traffic.",
  description: `The figures cover what came through routes and published TCP ports in ${RECENT_TEXT}, on all nodes.`,
  arguments: { name: nameArgument(kind) },
  options: nodeOptions,
  examples: { "See which VM fails requests": "blixard service get web" },
  readOnly: true,
  async run(context, { name }) {
    const { node, printer } = context;
    const service = await connect(context, kind).get({ name }, {});
    const request = { service: service.metadata.id };
    const figures = printer.format === "table" ? node.client(UsageService).getServiceTraffic(request) : undefined;
    // The details matter most when something is wrong, so they do not depend on the figures.
    const traffic = await figures?.catch(() => undefined);
    const properties = [
      ...objectProperties(kind, service, kind.warnings?.(service)),
      ...(traffic === undefined ? [] : trafficProperties(traffic)),
    ];
    await printer.message(kind.schema, service, (layout) => [
      ...renderProperties(properties, layout),
      ...tableBelow(traffic?.members ?? [], layout, memberColumns),
    ]);
  },
});
