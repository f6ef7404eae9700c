/**
 * A rule allows connections in a private network. `model/network/plan-connection.ts` says what rules mean.
 *
 * A selector that matches nothing gets a warning, not an error. A rule should exist before the VMs that it protects,
 * and a file names its objects in any order.
 */
import { type Rule, RuleSchema, RuleService, type RuleSpec } from "#gen/api/blixard/v1/rule_pb.ts";
import { describe, invalid } from "#model/names.ts";
import type { NetworkRule } from "#model/network/network.ts";
import { OUTSIDE, portRangeText, readPortRange, readSelector, readSource } from "#model/network/network-texts.ts";
import { allowsSource, selects } from "#model/network/plan-connection.ts";
import { termsField, wordsField } from "#model/vm/vm-field-kinds.ts";
import { defineKind, type Kind, type ObjectOf } from "../../kind.ts";
import { findNetwork, networkField, noMatchText, objectsIn, requireRoomFor, useOfNetwork, vmsIn } from "./network.ts";

const PORTS_HINT = "a port such as 5432, 8000-8100, 53/udp or icmp";

export const ruleKind: Kind<Rule> = defineKind({
  name: "rule",
  plural: "rules",
  summary: "which connections a private network allows",
  example: ["web-to-db", "--network", "shop", "--from", "app=web", "--to", "app=db", "--port", "5432"],
  schema: RuleSchema,
  service: RuleService,
  fields: {
    network: networkField,
    from: termsField({
      title: "From",
      summary: `Label of the VMs that may connect, or \`${OUTSIDE}\` for the clients of published services`,
      otherwise: "everyone",
    }),
    to: termsField({ title: "To", summary: "Label of the VMs that they may connect to", otherwise: "all VMs" }),
    ports: wordsField({
      title: "Ports",
      summary: "Port of these VMs, such as 5432, 8000-8100, 53/udp or icmp",
      otherwise: "all",
      option: "port",
      placeholder: "PORT",
      // `normalize` checks them, and names the one that is wrong.
      pattern: /^/,
      expectation: PORTS_HINT,
    }),
  },
  required: ["network"],
  changeable: ["network", "from", "to", "ports"],
  normalize(spec) {
    if (spec.from.includes(OUTSIDE) && spec.from.length > 1) {
      throw invalid("spec.from", `clients from ${OUTSIDE} have no labels`, "Use one rule for them, and one for VMs.");
    }
    if (spec.to.includes(OUTSIDE)) {
      throw invalid(
        "spec.to",
        "rules protect VMs, not the outside",
        "The network's setting `egress` opens the way out.",
      );
    }
    const ports = spec.ports.map((text, index) => {
      const range = readPortRange(text);
      if (range !== undefined) return portRangeText(range);
      throw invalid(`spec.ports[${index}]`, `${describe(text)} is not a port`, `Write ${PORTS_HINT}.`);
    });
    return { ...spec, ports: [...new Set(ports)] };
  },
  uses: ({ network }) => [useOfNetwork(network)],
  assign({ metadata, spec, assigned }, view) {
    const network = findNetwork(view, metadata.project, spec.network).metadata;
    if (assigned?.networkId === network.id) return assigned;
    requireRoomFor("rules", objectsIn(view, ruleKind, network).length, network.name);
    return { networkId: network.id };
  },
  status(object, view) {
    const rule = ruleOf(object);
    const status = { sourceCount: 0, targetCount: 0 };
    for (const { intent } of vmsIn(view, findNetwork(view, object.metadata.project, object.spec.network))) {
      if (allowsSource(rule, { from: intent.spec.labels })) status.sourceCount++;
      if (selects(rule.to, intent.spec.labels)) status.targetCount++;
    }
    return status;
  },
  columns: [
    { title: "Network", text: ({ spec }) => spec.network },
    { title: "From", text: ({ spec }) => ruleWords(spec).from },
    { title: "To", text: ({ spec }) => ruleWords(spec).to },
    { title: "Ports", text: ({ spec }) => spec.ports.join(" ") || "all" },
    { title: "Targets", text: ({ status }) => String(status?.targetCount ?? 0) },
  ],
  warnings: ({ spec: { network, from, to }, status }) => [
    ...(status?.sourceCount === 0 && from.length > 0 && !from.includes(OUTSIDE) ? [noMatchText(network, from)] : []),
    ...(status?.targetCount === 0 && to.length > 0 ? [noMatchText(network, to)] : []),
  ],
  delivery: { groups: ({ spec }) => [useOfNetwork(spec.network)] },
});

export function ruleOf({ metadata, spec, assigned }: ObjectOf<Rule>): NetworkRule {
  return {
    id: metadata.id,
    networkId: assigned?.networkId ?? "",
    name: metadata.name,
    from: readSource(spec.from),
    to: readSelector(spec.to),
    ports: spec.ports.flatMap((text) => readPortRange(text) ?? []),
  };
}

function ruleWords({ from, to }: RuleSpec): { readonly from: string; readonly to: string } {
  return { from: from.join(",") || "everyone", to: to.join(",") || "all VMs" };
}

/** `from app=web to app=db on port 5432` */
export function ruleText(spec: RuleSpec): string {
  const { from, to } = ruleWords(spec);
  const { ports } = spec;
  const where = ports.length === 0 ? "all ports" : `${ports.length === 1 ? "port" : "ports"} ${ports.join(", ")}`;
  return `from ${from} to ${to} on ${where}`;
}
