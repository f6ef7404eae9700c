/** `blixard access revoke` */
import { AccessService, RevokeUserResponseSchema } from "#gen/api/blixard/v1/access_pb.ts";
import { anyText, defineCommand, repeated } from "../../command.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { lastAdminWarning } from "./token-view.ts";

export const accessRevoke = defineCommand({
  description: "The cluster refuses all certificates of the user from the next call on. Their VMs keep running.",
  arguments: { name: { description: "Name of the user; `blixard access list` shows it." } },
  options: {
    operationId: operationIdOption,
    ...nodeOptions,
    project: repeated("NAME", "Remove only the role in this project (default: remove the user).", anyText, {
      complete: { kind: "project" },
    }),
  },
  examples: [{ command: "blixard access revoke ada-laptop", explanation: "Lock out a lost laptop" }],
  run: async ({ node, printer, signal }, { name }, { project, operationId = "" }) => {
    const access = await node.client(AccessService);
    const response = await access.revokeUser({ name, projects: [...project], operationId }, { signal });
    await printer.outcome(
      RevokeUserResponseSchema,
      response,
      `access of ${name}${project.length === 0 ? "" : ` to ${project.join(", ")}`} is revoked`,
    );
    if (response.wasLastAdmin) await printer.warn(lastAdminWarning(name));
  },
});
