/** `blixard access list` */
import { AccessService, ListUsersResponseSchema } from "#gen/api/blixard/v1/access_pb.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { ageText, remainingText } from "#view/time.ts";
import { rolesText } from "./token-view.ts";

export const accessList = defineCommand({
  options: nodeOptions,
  examples: [{ command: "blixard access list", explanation: "See who may use the cluster" }],
  readOnly: true,
  run: async ({ node, io, printer, signal }) => {
    const access = await node.client(AccessService);
    const response = await access.listUsers({}, { signal });
    await printer.list(ListUsersResponseSchema, response, {
      rows: response.users,
      columns: [
        { title: "NAME", value: (user) => user.name },
        { title: "ROLE", value: (user) => rolesText(user) },
        { title: "DEVICES", align: "right", value: (user) => String(user.deviceCount) },
        { title: "EXPIRES IN", align: "right", value: (user) => remainingText(user.expireTime, io.now()) },
        { title: "AGE", align: "right", value: (user) => ageText(user.createTime, io.now()) },
      ],
      whenEmpty: "There are no users. `blixard access create NAME --role ROLE` adds one.",
    });
  },
});
