/** Applies the rules of a network to a new connection. The kernel's rules are built to give the same answer. Pure. */
import { matchesTerm } from "../vm/label-term.ts";
import type { NetworkRule, PortRange, Selector } from "./network.ts";

type Labels = Readonly<Record<string, string>>;

export interface Connection {
  /** Labels of the VM that opens it. */
  readonly from: Labels | "outside";
  readonly to: Labels;
  readonly protocol: PortRange["protocol"];
  readonly port: number;
}

export type ConnectionVerdict =
  /** No rule names the target. */
  | { readonly kind: "open" }
  | { readonly kind: "allowed"; readonly rule: NetworkRule }
  /** These rules name the target, and none of them allows the connection. */
  | { readonly kind: "refused"; readonly rules: readonly NetworkRule[] };

export function selects(selector: Selector, labels: Labels): boolean {
  return selector.every((term) => matchesTerm(term, labels));
}

export function planConnection(rules: readonly NetworkRule[], connection: Connection): ConnectionVerdict {
  const naming = rules.filter(({ to }) => selects(to, connection.to));
  if (naming.length === 0) return { kind: "open" };
  const rule = naming.find((candidate) => allowsSource(candidate, connection) && allowsPort(candidate, connection));
  return rule === undefined ? { kind: "refused", rules: naming } : { kind: "allowed", rule };
}

export function allowsSource(rule: NetworkRule, { from }: Pick<Connection, "from">): boolean {
  if (rule.from === "outside") return from === "outside";
  return from === "outside" ? rule.from.length === 0 : selects(rule.from, from);
}

export function allowsPort({ ports }: NetworkRule, { protocol, port }: Pick<Connection, "protocol" | "port">): boolean {
  if (ports.length === 0) return true;
  return ports.some(
    (range) => range.protocol === protocol && (protocol === "icmp" || (range.first <= port && port <= range.last)),
  );
}
