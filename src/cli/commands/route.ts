/** `blixard route get`, which adds what only the nodes know, such as that another program has port 80. */
import { isMessage } from "@bufbuild/protobuf";
import { ConnectionService } from "#gen/api/blixard/v1/connection_pb.ts";
import { RouteSchema } from "#gen/api/blixard/v1/route_pb.ts";
import type { Kind } from "#kinds/kind.ts";
import { routeKind } from "#kinds/declared/network/route.ts";
import { networkProblemTexts, objectProperties } from "#view/object-texts.ts";
import { defineCommand } from "../command.ts";
import { nodeOptions } from "../node-options.ts";
import { renderProperties } from "../output/table.ts";
import { connect, nameArgument } from "./object-commands.ts";

const kind: Kind = routeKind;
const MAXIMUM_PROBLEMS_SHOWN = 5;

export const routeGet = defineCommand({
  summary: "Shows a route, and what does not work on the nodes.",
  description: `It shows at most ${MAXIMUM_PROBLEMS_SHOWN} problems of the route's network. \`blixard network check\` shows all.`,
  arguments: { name: nameArgument(kind) },
  options: nodeOptions,
  examples: { "Show a route": "blixard route get shop" },
  readOnly: true,
  async run(context, { name }) {
    const { node, printer } = context;
    const route = await connect(context, kind).get({ name }, {});
    const network = printer.format === "table" && isMessage(route, RouteSchema) ? route.status?.network : undefined;
    const inspection = network ? node.client(ConnectionService).inspectNetwork({ name: network }) : undefined;
    // The settings matter most when something is wrong, so they do not depend on the nodes.
    const problems = (await inspection?.then(networkProblemTexts, () => ["The nodes could not be asked."])) ?? [];
    const properties = [
      ...objectProperties(kind, route, kind.warnings?.(route)),
      ...problems.slice(0, MAXIMUM_PROBLEMS_SHOWN).map((text) => ["Problem", text] as const),
    ];
    await printer.message(kind.schema, route, (layout) => renderProperties(properties, layout));
  },
});
