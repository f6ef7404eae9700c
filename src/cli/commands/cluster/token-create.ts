/** `blixard cluster token create` */
import { create } from "@bufbuild/protobuf";
import { AccessService, CreateTokenRequestSchema, CreateTokenResponseSchema } from "#gen/api/blixard/v1/access_pb.ts";
import { tokenRoles } from "#model/access/access.ts";
import { anyText, choiceOption, defineCommand, option } from "../../command.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { explainToken, lifetimeOption, roleToWire, scopeOptions } from "../access/token-view.ts";

export const clusterTokenCreate = defineCommand({
  description:
    "The token works once for a node and once for a user. Anybody who has it can use it: protect it like a password.",
  arguments: {},
  options: {
    role: choiceOption(
      tokenRoles,
      "Restrict the token to a user with this role, or to a node (default: one operator and one node).",
    ),
    name: option(
      "NAME",
      "Name of the node, or of the existing user, that the token is for; requires --role (default: any new name).",
      anyText,
    ),
    lifetime: lifetimeOption,
    operationId: operationIdOption,
    ...nodeOptions,
    ...scopeOptions,
  },
  examples: [
    { command: "blixard cluster token create", explanation: "Invite a machine and a user" },
    { command: "blixard cluster token create --role viewer", explanation: "Invite a user who may not change anything" },
    {
      command: "blixard cluster token create --role operator --project shop",
      explanation: "Invite a user to one project",
    },
  ],
  run: async (
    { node, printer, io, signal },
    _arguments,
    { role, project, allow, name = "", lifetime, operationId = "" },
  ) => {
    const access = await node.client(AccessService);
    const request = create(CreateTokenRequestSchema, {
      ...(role === undefined ? {} : { role: roleToWire(role) }),
      name,
      projects: [...project],
      rights: [...allow],
      operationId,
      lifetime,
    });
    const response = await access.createToken(request, { signal });
    await printer.message(CreateTokenResponseSchema, response, () => [response.secret]);
    if (printer.format === "table") await explainToken(response, io);
  },
});
