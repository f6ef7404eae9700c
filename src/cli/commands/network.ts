/** `blixard network flows` and `check`, and `allow` and `revoke`, which find rules by what they allow. */
import { createHash } from "node:crypto";
import {
  ConnectionService,
  type Flow,
  type InspectNetworkResponse,
  InspectNetworkResponseSchema,
} from "#gen/api/blixard/v1/connection_pb.ts";
import { type Rule, RuleSchema, RuleService, type RuleSpec } from "#gen/api/blixard/v1/rule_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { ruleKind, ruleText } from "#kinds/declared/network/rule.ts";
import { buildSpec, type FieldValue, parseSpec } from "#kinds/spec.ts";
import { flowPortText } from "#view/network-map.ts";
import { networkProblemTexts } from "#view/object-texts.ts";
import { pagesOf } from "../client/node-connection.ts";
import { defineCommand, flag, textOption } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { fieldOption } from "../field-options.ts";
import { nodeOptions } from "../node-options.ts";
import { type Column, renderTable } from "../output/table.ts";
import { printable } from "../output/text.ts";

const MAXIMUM_NAME_LENGTH = 63;

const networkArgument = { description: "Name of the network.", complete: { kind: "network" } } as const;

const ruleOptions = Object.fromEntries(
  ruleKind.fields
    .filter(({ isChangeable }) => isChangeable)
    .map(({ name, field }) => [field.option ?? name, fieldOption(field)]),
);

export const networkAllow = defineCommand({
  summary: "Allows connections between VMs, by their labels.",
  description:
    "Creates a rule, unless the network has an equal one. Everything in a network is allowed until a rule names a VM as its target. From then on, that VM accepts only what rules allow. Answers to its own connections always arrive.",
  arguments: { network: networkArgument },
  options: {
    ...ruleOptions,
    name: textOption("NAME", "Name of the rule (default: made from what it allows)."),
    ...nodeOptions,
  },
  examples: {
    "Only the web VMs may reach the database": "blixard network allow shop --from app=web --to app=db --port 5432",
    "Clients of a published service may reach the web VMs, and nobody else":
      "blixard network allow shop --from outside --to app=web --port 80",
  },
  async run(context, { network }, options) {
    const { node, printer } = context;
    const spec = specOf(network, options);
    const [known] = await findEqualRules(context, spec);
    const name = options.name ?? nameRule(spec);
    const rule = known ?? (await node.client(RuleService).createRule({ name, spec }));
    const verb = known === undefined ? "allows" : "already allows";
    await printer.outcome(RuleSchema, rule, `rule ${rule.metadata?.name} ${verb} connections ${ruleText(spec)}`);
    await printer.warn(...(ruleKind.warnings?.(rule as ObjectOf<Rule>) ?? []));
  },
});

export const networkRevoke = defineCommand({
  summary: "Removes a rule that allows connections between VMs.",
  description:
    "Deletes the rule that `network allow` has created with the same options, and ends the connections that no other rule allows. A VM that no rule names as its target any more accepts everything again.",
  arguments: { network: networkArgument },
  options: { ...ruleOptions, ...nodeOptions },
  examples: {
    "Remove the rule for the database": "blixard network revoke shop --from app=web --to app=db --port 5432",
  },
  async run(context, { network }, options) {
    const { node, printer } = context;
    const spec = specOf(network, options);
    const equal = await findEqualRules(context, spec);
    if (equal.length === 0) {
      throw new BlixardError("OBJECT_NOT_FOUND", `network ${network} has no rule ${ruleText(spec)}`, {
        hint: "`blixard rule list` shows the rules, and `blixard rule delete NAME` deletes one.",
      });
    }
    for (const { metadata } of equal) {
      const rule = await node.client(RuleService).deleteRule({ name: metadata?.id ?? "" });
      await printer.outcome(RuleSchema, rule, `rule ${metadata?.name} is deleted`);
    }
  },
});

function specOf(network: string, options: Readonly<Record<string, unknown>>): RuleSpec {
  const given: Readonly<Record<string, unknown>> = { ...options, network };
  return parseSpec(
    ruleKind,
    buildSpec(ruleKind, ({ name, field }) => given[field.option ?? name] as FieldValue),
  );
}

async function findEqualRules({ node }: CommandContext, wanted: RuleSpec): Promise<readonly Rule[]> {
  const pages = await pagesOf(node.client(RuleService).listRules, {});
  return pages
    .flatMap(({ items }) => items)
    .filter(({ spec }) => spec !== undefined && meaningOf(spec) === meaningOf(wanted));
}

function meaningOf({ network, from, to, ports }: RuleSpec): string {
  return JSON.stringify([network, from.toSorted(), to.toSorted(), ports.toSorted()]);
}

/** `shop-web-to-db-3f2a`. The end keeps rules apart whose words are the same. */
function nameRule(spec: RuleSpec): string {
  const valuesOf = (terms: readonly string[]): string => terms.map((term) => term.split("=").at(-1)).join("-") || "all";
  const words = `${spec.network}-${valuesOf(spec.from)}-to-${valuesOf(spec.to)}`
    .toLowerCase()
    .replaceAll(/[^a-z0-9]+/g, "-");
  const digest = createHash("sha256").update(meaningOf(spec)).digest("hex").slice(0, 6);
  return `${words.slice(0, MAXIMUM_NAME_LENGTH - digest.length - 1).replace(/-$/, "")}-${digest}`;
}

const flowColumns: readonly Column<Flow>[] = [
  { title: "FROM", value: ({ source }) => source },
  { title: "TO", value: ({ target }) => target },
  { title: "PORT", value: flowPortText },
  {
    title: "VERDICT",
    value: ({ refused }) => (refused ? "refused" : "allowed"),
    style: ({ refused }) => (refused ? "red" : undefined),
  },
  { title: "PACKETS", align: "right", value: ({ packets }) => String(packets) },
  { title: "BYTES", align: "right", value: ({ bytes }) => approximateSize(bytes) },
];

export const networkFlows = defineCommand({
  summary: "Shows who talks to whom, and what was refused.",
  description: "Shows the last minutes, refused connections first. Packets and bytes are those towards the target.",
  arguments: { network: networkArgument },
  options: { refused: flag("Show only what was refused."), ...nodeOptions },
  examples: { "Which rule is missing?": "blixard network flows shop --refused" },
  readOnly: true,
  async run(context, { network }, options) {
    const all = await context.node.client(ConnectionService).inspectNetwork({ name: network });
    const flows = all.flows.filter(({ refused }) => refused || !options.refused);
    await context.printer.message(InspectNetworkResponseSchema, { ...all, flows }, (layout) => [
      ...(flows.length > 0 ? renderTable(flows, layout, flowColumns) : ["There are no such flows."]),
      ...(all.truncated ? ["There are more flows than the nodes keep."] : []),
      ...withGap(problemLines(all)),
    ]);
  },
});

export const networkCheck = defineCommand({
  summary: "Shows what does not work in a network, on each node.",
  description:
    "Asks every node that needs the network what does not work there, such as a blocked port between nodes, a small MTU, or a published port that is taken. The exit code is 1 if there is a problem.",
  arguments: { network: networkArgument },
  options: nodeOptions,
  examples: { "Does it work on all nodes?": "blixard network check shop" },
  readOnly: true,
  async run(context, { network }) {
    const response = await context.node.client(ConnectionService).inspectNetwork({ name: network });
    const { nodes } = response;
    const problems = problemLines(response);
    const columns: readonly Column<(typeof nodes)[number]>[] = [
      { title: "NODE", value: ({ nodeId }) => nodeId },
      { title: "STATE", value: (node) => (node.problems.length > 0 ? "has problems" : "works") },
      { title: "VMS", align: "right", value: ({ vmCount }) => String(vmCount) },
      { title: "FLOATING ADDRESSES", value: ({ floatingAddresses }) => floatingAddresses.join(" ") },
    ];
    await context.printer.message(InspectNetworkResponseSchema, response, (layout) =>
      nodes.length > 0
        ? [...renderTable(nodes, layout, columns), ...withGap(problems)]
        : ["No node needs this network yet."],
    );
    return problems.length > 0 ? 1 : undefined;
  },
});

function problemLines(response: InspectNetworkResponse): readonly string[] {
  return networkProblemTexts(response).map(printable);
}

function withGap(lines: readonly string[]): readonly string[] {
  return lines.length > 0 ? ["", ...lines] : [];
}
