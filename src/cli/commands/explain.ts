/** `blixard explain vm`, `node`, `service` and `connection` */
import { lookup } from "node:dns/promises";
import {
  ConnectionService,
  type ConnectionStep,
  ExplainConnectionResponseSchema,
} from "#gen/api/blixard/v1/connection_pb.ts";
import {
  ExplainNodeResponseSchema,
  ExplainService,
  ExplainServiceResponseSchema,
  ExplainVmResponseSchema,
} from "#gen/api/blixard/v1/explain_pb.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { OUTSIDE, readPortRange } from "#model/network/network-texts.ts";
import { changeText } from "#view/time.ts";
import { anyText, defineCommand, repeated } from "../command.ts";
import { nodeArgument, nodeOptions, vmArgument } from "../node-options.ts";
import { plainStyle, type StyleName } from "../output/style.ts";
import type { TableLayout } from "../output/table.ts";
import { fit, printable } from "../output/text.ts";
import { timelineLines } from "../output/timeline.ts";
import { usageError } from "../usage-error.ts";
import { switchOffLines } from "./node/show.ts";
import { nameArgument } from "./object-commands.ts";

export const explainVm = defineCommand({
  summary: "Explains why a VM is on its node, and why it was restarted or moved.",
  description:
    "Shows who asked for what, where the VM was placed and which nodes did not take it, how its guest ended, and what happened to its nodes. Oldest first.",
  arguments: { vm: vmArgument },
  options: nodeOptions,
  examples: { "Why is it on that node? Why was it restarted last night?": "blixard explain vm web" },
  readOnly: true,
  run: async ({ node, printer }, { vm }) => {
    const response = await node.client(ExplainService).explainVm({ vm });
    await printer.message(ExplainVmResponseSchema, response, (layout) => timelineLines(response, layout));
  },
});

export const explainNode = defineCommand({
  summary: "Explains what happened to a node and to the VMs that left it.",
  description:
    "Shows when the node was lost and returned, who cordoned or drained it, and which VMs left it. Oldest first. For a drained node, it also says whether its machine can be switched off.",
  arguments: { node: nodeArgument },
  options: nodeOptions,
  examples: { "What happened to this machine?": "blixard explain node node-2" },
  readOnly: true,
  run: async ({ node: connection, printer }, { node }) => {
    const response = await connection.client(ExplainService).explainNode({ node });
    await printer.message(ExplainNodeResponseSchema, response, (layout) => [
      ...timelineLines(response, layout),
      ...(response.switchOff === undefined ? [] : ["", ...switchOffLines(response.nodeId, response.switchOff)]),
    ]);
  },
});

export const explainService = defineCommand({
  summary: "Shows what happened to the VMs of a service, and for how long none served.",
  arguments: { name: nameArgument(serviceKind) },
  options: nodeOptions,
  examples: { "Was it down last night?": "blixard explain service web" },
  readOnly: true,
  run: async ({ node, printer }, { name }) => {
    const response = await node.client(ExplainService).explainService({ name });
    await printer.message(ExplainServiceResponseSchema, response, (layout) => timelineLines(response, layout));
  },
});

const marks: Readonly<Record<string, readonly [word: string, style: StyleName]>> = {
  passed: ["ok", "green"],
  blocked: ["BLOCKED", "red"],
};
const WORD_WIDTH = 9;

export const explainConnection = defineCommand({
  summary: "Explains why a URL, or a connection in a private network, works or fails.",
  description:
    "Follows a new connection and stops at the first obstacle: the name, for a URL the certificate, the route and the proxies, then the service and its VMs, the rules, the path between the nodes, and whether a program listens. The exit code is 1 if there is an obstacle.",
  arguments: {
    from: {
      description: `The VM that connects, or \`${OUTSIDE}\` for a client of a published service. A URL needs neither.`,
      complete: "vm",
    },
    to: {
      description: "A URL, or a name or address with a port: `db:5432`, `dns:53/udp` or `db:icmp`.",
      optional: true,
    },
  },
  options: {
    ...nodeOptions,
    resolve: repeated(
      "ADDRESS",
      "Use this IPv4 address for the URL's name, instead of asking this machine's resolver.",
      anyText,
    ),
  },
  examples: {
    "Why does the application not reach its database?": "blixard explain connection web-1 db:5432",
    "Why do users not reach the service?": "blixard explain connection outside web:8080",
    "Why does the site not answer?": "blixard explain connection https://shop.example.com/cart",
  },
  readOnly: true,
  async run({ node, printer }, { from, to }, { resolve }) {
    const [source, target] = to === undefined ? [OUTSIDE, from] : [from, to];
    const isUrl = target.includes("://");
    if (!isUrl && (to === undefined || resolve.length > 0))
      usageError(
        `"${target}" is not a URL`,
        "Write it like https://shop.example.com, or name both ends without --resolve: web-1 db:5432.",
      );
    const request = {
      vm: source === OUTSIDE ? "" : source,
      ...(isUrl
        ? { url: target, addresses: resolve.length > 0 ? [...resolve] : await addressesOf(target) }
        : parseTarget(target)),
    };
    const response = await node.client(ConnectionService).explainConnection(request);
    await printer.message(ExplainConnectionResponseSchema, response, (layout) => [
      (layout.style ?? plainStyle)("bold", printable(response.summary)),
      "",
      ...response.steps.flatMap((step) => stepLines(step, layout)),
    ]);
    return response.reachable ? undefined : 1;
  },
});

function parseTarget(text: string) {
  const [, host, portText = ""] = /^([^:]+):(.+)$/.exec(text) ?? [];
  const range = readPortRange(portText);
  if (host === undefined || range === undefined || range.first !== range.last) {
    return usageError(`"${text}" is not a name with a port`, "Write it like db:5432, dns:53/udp or db:icmp.");
  }
  return { host, port: range.first, protocol: range.protocol };
}

/** A name without an address is one of the findings. The server refuses what is not a URL. */
async function addressesOf(url: string): Promise<string[]> {
  const name = URL.parse(url)?.hostname;
  const found = name ? await lookup(name, { all: true, family: 4 }).catch(() => []) : [];
  return [...new Set(found.map(({ address }) => address))];
}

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
