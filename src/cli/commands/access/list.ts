/** `blixard access list` */
import { AccessService, ListUsersResponseSchema, type User } from "#gen/api/blixard/v1/access_pb.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { renderTable, type TableLayout } from "../../output/table.ts";
import { ageText } from "#view/time.ts";
import { remainingText, rolesText } from "./token-view.ts";

export const accessList = defineCommand({
  arguments: {},
  options: { ...nodeOptions },
  examples: [{ command: "blixard access list", explanation: "See who may use the cluster" }],
  readOnly: true,
  run: async ({ node, io, printer, signal }) => {
    const access = await node.client(AccessService);
    const response = await access.listUsers({}, { signal });
    await printer.message(ListUsersResponseSchema, response, (layout) => userTable(response.users, io.now(), layout));
  },
});

function userTable(users: readonly User[], nowMs: number, layout: TableLayout): readonly string[] {
  if (users.length === 0) return ["There are no users. `blixard access create NAME --role ROLE` adds one."];
  return renderTable(
    [
      { title: "NAME", value: (user) => user.name },
      { title: "ROLE", value: (user) => rolesText(user) },
      { title: "DEVICES", align: "right", value: (user) => String(user.deviceCount) },
      { title: "EXPIRES IN", align: "right", value: (user) => remainingText(user.expireTime, nowMs) },
      { title: "AGE", align: "right", value: (user) => ageText(user.createTime, nowMs) },
    ],
    users,
    layout,
  );
}
