/** `blixard cluster token list` */
import { AccessService, ListTokensResponseSchema, type Token } from "#gen/api/blixard/v1/access_pb.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { renderTable, type TableLayout } from "../../output/table.ts";
import { ageText } from "#view/time.ts";
import { remainingText, tokenRolesText } from "../access/token-view.ts";

export const clusterTokenList = defineCommand({
  description: "The list has no secrets, because the cluster does not store them.",
  arguments: {},
  options: { ...nodeOptions },
  examples: [{ command: "blixard cluster token list", explanation: "See which tokens can still be used" }],
  readOnly: true,
  run: async ({ node, io, printer, signal }) => {
    const access = await node.client(AccessService);
    const response = await access.listTokens({}, { signal });
    await printer.message(ListTokensResponseSchema, response, (layout) =>
      tokenTable(response.tokens, io.now(), layout),
    );
  },
});

function tokenTable(tokens: readonly Token[], nowMs: number, layout: TableLayout): readonly string[] {
  if (tokens.length === 0) return ["There are no tokens. `blixard cluster token create` creates one."];
  return renderTable(
    [
      { title: "ID", value: (token) => token.tokenId },
      { title: "ROLE", value: tokenRolesText },
      { title: "FOR", value: (token) => token.name },
      { title: "AGE", align: "right", value: (token) => ageText(token.createTime, nowMs) },
      { title: "EXPIRES IN", align: "right", value: (token) => remainingText(token.expireTime, nowMs) },
      { title: "USED BY", value: (token) => token.usedBy },
    ],
    tokens,
    layout,
  );
}
