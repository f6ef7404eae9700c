/** `blixard explain connection` */
import {
  ConnectionService,
  type ConnectionStep,
  ExplainConnectionResponseSchema,
} from "#gen/api/blixard/v1/connection_pb.ts";
import { OUTSIDE, readPortRange } from "#model/network/network-texts.ts";
import { changeText } from "#view/time.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { plainStyle, type StyleName } from "../../output/style.ts";
import type { TableLayout } from "../../output/table.ts";
import { fit, printable } from "../../output/text.ts";
import { usageError } from "../../usage-error.ts";

const marks: Readonly<Record<string, readonly [word: string, style: StyleName]>> = {
  passed: ["ok", "green"],
  blocked: ["BLOCKED", "red"],
};
const WORD_WIDTH = 9;

export const explainConnection = defineCommand({
  description:
    "Follows a new connection and stops at the first obstacle: the name, the service and its VMs, the rules, the path between the nodes, and whether a program listens. The exit code is 1 if there is an obstacle.",
  arguments: {
    from: {
      description: `The VM that connects, or \`${OUTSIDE}\` for a client of a published service.`,
      complete: "vm",
    },
    to: { description: "Name or address, and port: `db:5432`, `dns:53/udp` or `db:icmp`." },
  },
  options: nodeOptions,
  examples: [
    {
      command: "blixard explain connection web-1 db:5432",
      explanation: "Why does the application not reach its database?",
    },
    { command: "blixard explain connection outside web:8080", explanation: "Why do users not reach the service?" },
  ],
  readOnly: true,
  async run({ node, printer, signal }, { from, to }) {
    const [, host, portText = ""] = /^([^:]+):(.+)$/.exec(to) ?? [];
    const range = readPortRange(portText);
    if (host === undefined || range === undefined || range.first !== range.last) {
      return usageError(`"${to}" is not a name with a port`, "Write it like db:5432, dns:53/udp or db:icmp.");
    }
    const request = { vm: from === OUTSIDE ? "" : from, host, port: range.first, protocol: range.protocol };
    const response = await (await node.client(ConnectionService)).explainConnection(request, { signal });
    await printer.message(ExplainConnectionResponseSchema, response, (layout) => [
      (layout.style ?? plainStyle)("bold", printable(response.summary)),
      "",
      ...response.steps.flatMap((step) => stepLines(step, layout)),
    ]);
    return response.reachable ? undefined : 1;
  },
});

function stepLines(
  { stage, result, message, hint, change }: ConnectionStep,
  { style = plainStyle }: TableLayout,
): string[] {
  const [word, color] = marks[result] ?? ["unknown", "yellow"];
  const trace = change?.trace === undefined ? "" : `, trace ${change.trace.traceId}`;
  const details = [change === undefined ? "" : `last changed ${changeText(change)}${trace}`, hint];
  return [
    `${style(color, fit(word, WORD_WIDTH))}${fit(printable(stage), WORD_WIDTH)}${printable(message)}`,
    ...details.filter((line) => line !== "").map((line) => `${" ".repeat(2 * WORD_WIDTH)}${printable(line)}`),
  ];
}
