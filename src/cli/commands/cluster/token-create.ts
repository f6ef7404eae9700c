/** `blixard cluster token create` */
import { create } from "@bufbuild/protobuf";
import { AccessService, CreateTokenRequestSchema, CreateTokenResponseSchema } from "#gen/api/blixard/v1/access_pb.ts";
import { tokenRoles } from "#model/access/access.ts";
import { anyText, choiceOption, defineCommand, flag, option } from "../../command.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { explainToken, lifetimeOption, roleToWire, scopeOptions } from "../access/token-view.ts";

export const clusterTokenCreate = defineCommand({
  description:
    "The token works once. It admits a machine, or with the role of a user a person, but never both. Anybody who has it can use it: protect it like a password.",
  arguments: {},
  options: {
    role: choiceOption(tokenRoles, "Admit a person with this role instead of a machine (default: node)."),
    neverServer: flag("Never make the machine a server, so that it never gets the cluster's state and keys."),
    name: option(
      "NAME",
      "Name of the node, or of the existing user, that the token is for (default: any new name).",
      anyText,
    ),
    lifetime: lifetimeOption,
    operationId: operationIdOption,
    ...nodeOptions,
    ...scopeOptions,
  },
  examples: [
    { command: "blixard cluster token create", explanation: "Invite a machine" },
    { command: "blixard cluster token create --never-server", explanation: "Invite a machine that only runs VMs" },
    { command: "blixard cluster token create --role viewer", explanation: "Invite a user who may not change anything" },
    {
      command: "blixard cluster token create --role operator --project shop",
      explanation: "Invite a user to one project",
    },
  ],
  run: async (
    { node, printer, io, signal },
    _arguments,
    { role = "node", neverServer, project, allow, name = "", lifetime, operationId = "" },
  ) => {
    const access = await node.client(AccessService);
    const request = create(CreateTokenRequestSchema, {
      role: roleToWire(role),
      neverServer,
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
