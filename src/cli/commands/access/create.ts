/** `blixard access create` */
import { AccessService, CreateUserResponseSchema } from "#gen/api/blixard/v1/access_pb.ts";
import { userRoles } from "#model/access/principal.ts";
import { choiceOption, defineCommand } from "../../command.ts";
import { usageError } from "../../usage-error.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { explainToken, lifetimeOption, roleToWire, scopeOptions, lastAdminWarning } from "./token-view.ts";

export const accessCreate = defineCommand({
  description:
    "Prints a token for `blixard login`. If the user exists already, the command changes their role at once, and the token is for one more device. With --project, the user keeps the roles in other projects, and loses that in the whole cluster. The rights are always those of --allow.",
  arguments: { name: { description: "Name of the user." } },
  options: {
    role: choiceOption(
      userRoles,
      "Role of the user. A viewer can see VMs, images, nodes, logs and traces; an operator can also run VMs; an admin can also change the cluster.",
    ),
    lifetime: lifetimeOption,
    operationId: operationIdOption,
    ...nodeOptions,
    ...scopeOptions,
  },
  examples: [
    { command: "blixard access create ada --role admin", explanation: "Let Ada manage the cluster" },
    { command: "blixard access create bob --role viewer", explanation: "Limit Bob to looking" },
    {
      command: "blixard access create eve --role operator --project shop --allow host-ports",
      explanation: "Let Eve run the VMs of one project, and publish their ports",
    },
  ],
  run: async ({ node, printer, io, signal }, { name }, options) => {
    const { role, project: projects, allow: rights, lifetime, operationId = "" } = options;
    if (role === undefined) return usageError("--role is missing", `Use one of ${userRoles.join(", ")}.`);
    const access = await node.client(AccessService);
    const user = {
      name,
      role: roleToWire(role),
      projects: [...projects],
      rights: [...rights],
      tokenLifetime: lifetime,
      operationId,
    };
    const response = await access.createUser(user, { signal });
    await printer.message(CreateUserResponseSchema, response, () => [response.secret]);
    if (printer.format === "table") await explainToken(response, io);
    if (response.wasLastAdmin) await printer.warn(lastAdminWarning(name));
  },
});
