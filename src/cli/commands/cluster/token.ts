/** `blixard cluster token create`, `list` and `revoke` */
import {
  AccessService,
  CreateTokenResponseSchema,
  ListTokensResponseSchema,
  RevokeTokenResponseSchema,
} from "#gen/api/blixard/v1/access_pb.ts";
import { tokenRoles } from "#model/access/access.ts";
import { ageText, remainingText } from "#view/time.ts";
import { anyText, choiceOption, defineCommand, flag, option } from "../../command.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { explainToken, lifetimeOption, roleToWire, scopeOptions, tokenRolesText } from "../access/token-view.ts";

export const clusterTokenCreate = defineCommand({
  description:
    "The token works once. It admits a machine, or with the role of a user a person, but never both. Anybody who has it can use it: protect it like a password.",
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
  run: async ({ node, printer, io, signal }, _arguments, options) => {
    const { role = "node", neverServer, project, allow, name = "", lifetime, operationId = "" } = options;
    const access = await node.client(AccessService);
    const request = {
      role: roleToWire(role),
      neverServer,
      name,
      projects: [...project],
      rights: [...allow],
      operationId,
      lifetime,
    };
    const response = await access.createToken(request, { signal });
    await printer.message(CreateTokenResponseSchema, response, () => [response.secret]);
    if (printer.format === "table") await explainToken(response, io);
  },
});

export const clusterTokenList = defineCommand({
  description: "The list has no secrets, because the cluster does not store them.",
  options: nodeOptions,
  examples: [{ command: "blixard cluster token list", explanation: "See which tokens can still be used" }],
  readOnly: true,
  run: async ({ node, io, printer, signal }) => {
    const access = await node.client(AccessService);
    const response = await access.listTokens({}, { signal });
    await printer.list(ListTokensResponseSchema, response, {
      rows: response.tokens,
      columns: [
        { title: "ID", value: (token) => token.tokenId },
        { title: "ROLE", value: tokenRolesText },
        { title: "FOR", value: (token) => token.name },
        { title: "AGE", align: "right", value: (token) => ageText(token.createTime, io.now()) },
        { title: "EXPIRES IN", align: "right", value: (token) => remainingText(token.expireTime, io.now()) },
        { title: "USED BY", value: (token) => token.usedBy },
      ],
      whenEmpty: "There are no tokens. `blixard cluster token create` creates one.",
    });
  },
});

export const clusterTokenRevoke = defineCommand({
  description:
    "The token can no longer be used. Users who logged in with it keep their access; `blixard access revoke` ends it.",
  arguments: { tokenId: { description: "ID of the token; `blixard cluster token list` shows it." } },
  options: { operationId: operationIdOption, ...nodeOptions },
  examples: [{ command: "blixard cluster token revoke 3f9a01c2d4e5", explanation: "Revoke a token" }],
  run: async ({ node, printer, signal }, { tokenId }, { operationId = "" }) => {
    const access = await node.client(AccessService);
    const response = await access.revokeToken({ tokenId, operationId }, { signal });
    await printer.outcome(RevokeTokenResponseSchema, response, `token ${tokenId} is revoked`);
  },
});
