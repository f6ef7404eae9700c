/**
 * Checks PromQL expressions about Blixard: every metric and label must be in the registry,
 * and functions for gauges need gauges. Used by the tests of rules and dashboards.
 *
 *   const catalogue = createCatalogue(await readRegistry("telemetry/registry"));
 *   checkPromql("sum by (job) (rate(blixard_vm_restarts_total[5m]))", catalogue).problems  // none
 *
 * It does not check types of values, which promtool does. It only checks label values of closed sets.
 */
import { parser } from "@prometheus-io/lezer-promql";
import type { Catalogue, Family } from "./promql-catalogue.ts";

export interface PromqlReport {
  readonly problems: readonly string[];
  /** Labels that series of the result can have. */
  readonly labels: ReadonlySet<string>;
  /** Labels that all series of the result have. */
  readonly requiredLabels: ReadonlySet<string>;
  /** Metrics that the expression reads. */
  readonly metrics: ReadonlySet<string>;
}

/** Functions that need a counter, and functions that only check whether series exist. */
const ofCounters = new Set(["rate", "irate", "increase", "resets"]);
/** Functions that accept a native histogram by its own name. */
const ofNative = new Set(["rate", "irate", "increase"]);
const ofAnything = new Set(
  "absent absent_over_time present_over_time count_over_time last_over_time timestamp changes count group".split(" "),
);

/** Labels of the result's series. */
interface Labels {
  readonly possible: ReadonlySet<string>;
  readonly required: ReadonlySet<string>;
  /** The result is a number, not series. */
  readonly scalar?: boolean;
  /** The result consists of native histograms, which have no `le`. */
  readonly native?: boolean;
}

type SyntaxNode = ReturnType<typeof parser.parse>["topNode"];

interface Matcher {
  readonly label: string;
  readonly operator: string;
  readonly value: string;
}

const noLabels: Labels = { possible: new Set(), required: new Set() };
const scalar: Labels = { ...noLabels, scalar: true };

export function checkPromql(text: string, catalogue: Catalogue): PromqlReport {
  const check = new PromqlCheck(text, catalogue);
  const { possible: labels, required: requiredLabels } = check.run();
  return { problems: check.problems, labels, requiredLabels, metrics: check.metrics };
}

class PromqlCheck {
  readonly problems: string[] = [];
  readonly metrics = new Set<string>();
  readonly #text: string;
  readonly #catalogue: Catalogue;

  constructor(text: string, catalogue: Catalogue) {
    this.#text = text;
    this.#catalogue = catalogue;
  }

  run(): Labels {
    // The grammar knows no variables of Grafana, and applies an offset to all operands before it. Positions stay the same.
    const plain = this.#text
      .replaceAll(/(?<=\[)\$\w+/g, (variable) => "1m".padEnd(variable.length))
      .replaceAll(/\boffset (-?(\d+[smhdw])+|\$\w+)/g, (offset) => "".padEnd(offset.length));
    const tree = parser.parse(plain);
    for (const cursor = tree.cursor(); cursor.next();) {
      if (!cursor.type.isError) continue;
      this.problems.push(`a syntax error after "${this.#text.slice(0, cursor.from)}"`);
      return noLabels;
    }
    return this.#labelsOf(childrenOf(tree.topNode)[0], undefined);
  }

  /** The text of a node. Strings lose their quotes. */
  #read(node: SyntaxNode | null | undefined): string {
    const text = node ? this.#text.slice(node.from, node.to) : "";
    if (node?.name !== "StringLiteral") return text;
    return text.startsWith("`") ? text.slice(1, -1) : text.slice(1, -1).replaceAll(/\\(.)/g, "$1");
  }

  /** The labels in parentheses after one of these keywords, such as `by (job)`. Undefined without the keyword. */
  #listAfter(clause: SyntaxNode | null, keyword: string): string[] | undefined {
    const found = clause?.getChild(keyword);
    return found ? childrenOf(found.nextSibling).map((label) => this.#read(label)) : undefined;
  }

  #matchersOf(selector: SyntaxNode | undefined): Matcher[] {
    return childrenOf(selector?.getChild("LabelMatchers")).map((matcher) => {
      const [label = "", operator = "", value = ""] = childrenOf(matcher).map((part) => this.#read(part));
      return { label, operator, value };
    });
  }

  /** @param reader function that reads the series, if there is one */
  #labelsOf(node: SyntaxNode | undefined, reader: string | undefined): Labels {
    const children = childrenOf(node);
    switch (node?.name) {
      case "NumberDurationLiteral":
      case "StringLiteral":
        return scalar;
      case "UnaryExpr":
        return this.#labelsOf(children[1], undefined);
      case "ParenExpr":
      case "MatrixSelector":
      case "StepInvariantExpr":
        return this.#labelsOf(children[0], reader);
      case "SubqueryExpr":
        return this.#labelsOf(children[0], undefined);
      case "VectorSelector":
        return this.#ofSelector(this.#read(node.getChild("Identifier")), this.#matchersOf(node), reader);
      case "FunctionCall":
        return this.#ofCall(this.#read(children[0]), childrenOf(children[1]));
      case "AggregateExpr":
        return this.#ofAggregation(node);
      case "BinaryExpr":
        return this.#ofBinary(node);
      default:
        this.problems.push(`"${this.#read(node)}" cannot be checked`);
        return noLabels;
    }
  }

  #ofSelector(metric: string, matchers: readonly Matcher[], reader: string | undefined): Labels {
    const named = matchers.find(({ label }) => label === "__name__");
    const names = metric === "" ? this.#namesMatching(named) : [metric];
    if (names.length === 0) this.problems.push("a selector names no metric that there is");
    const native = ofNative.has(reader ?? "") && names.every((name) => this.#catalogue.histograms.has(name));
    const found = names.flatMap((name) => {
      const family = this.#catalogue.families.get(native ? `${name}_count` : name);
      if (family !== undefined) {
        this.metrics.add(name);
        this.#checkReading(name, family, reader);
        return [family];
      }
      const hint = this.#catalogue.histograms.has(name)
        ? `${name} is a histogram: read its _bucket, _sum or _count`
        : `there is no metric ${name}`;
      this.problems.push(hint);
      return [];
    });
    for (const matcher of matchers)
      if (matcher !== named && found.length > 0) this.#checkMatcher(matcher, names, found);
    return {
      native,
      possible: new Set(found.flatMap(({ labels }) => [...labels.keys()])),
      required: new Set(
        found.flatMap((family) =>
          [...family.labels.keys()].filter((label) => found.every(({ labels }) => labels.get(label)?.required)),
        ),
      ),
    };
  }

  #namesMatching(named: Matcher | undefined): string[] {
    if (named === undefined) return [];
    const pattern = named.operator === "=~" ? anchored(named.value) : undefined;
    return [...this.#catalogue.families.keys()].filter((name) => pattern?.test(name) ?? name === named.value);
  }

  #checkReading(name: string, { kind }: Family, reader: string | undefined): void {
    if (reader !== undefined && ofAnything.has(reader)) return;
    const counts = kind !== "gauge";
    if (counts && !ofCounters.has(reader ?? "")) this.problems.push(`${name} only grows: it needs rate or increase`);
    if (!counts && ofCounters.has(reader ?? "")) this.problems.push(`${name} is a gauge: ${reader} says nothing of it`);
  }

  #checkMatcher({ label, operator, value }: Matcher, names: readonly string[], found: readonly Family[]): void {
    const known = found.map(({ labels }) => labels.get(label)).filter((entry) => entry !== undefined);
    if (known.length === 0) return void this.problems.push(`${names.join(", ")} has no label ${label}`);
    const values = known.every((entry) => entry.values !== undefined)
      ? known.flatMap((entry) => entry.values ?? [])
      : undefined;
    // "" also matches series without the label. Variables of Grafana can have any value.
    if (values === undefined || value === "" || value.includes("$")) return;
    const wanted = operator.endsWith("~") ? alternatives(value) : [value];
    for (const each of wanted) {
      const fits = operator.endsWith("~")
        ? values.some((candidate) => anchored(each).test(candidate))
        : values.includes(each);
      if (!fits) this.problems.push(`${label} of ${names.join(", ")} is never "${each}", but ${values.join(", ")}`);
    }
  }

  #ofCall(name: string, parameters: readonly SyntaxNode[]): Labels {
    const of = parameters.map((parameter) => this.#labelsOf(parameter, name));
    const vector = of.find((labels) => labels.scalar !== true) ?? noLabels;
    const text = (index: number): string => this.#read(parameters[index]);
    if (name === "scalar" || name === "time" || name === "pi") return scalar;
    if (name === "vector") return noLabels;
    if (name === "label_replace" || name === "label_join") {
      const sources = name === "label_replace" ? [text(3)] : parameters.slice(3).map((_, index) => text(index + 3));
      this.#demand(sources, vector, `${name}()`);
      return plus(vector, [text(1)]);
    }
    if (name === "histogram_quantile") {
      if (vector.native !== true && !vector.required.has("le"))
        this.problems.push("histogram_quantile() needs buckets: the label le is lost before it");
      return minus(vector, ["le"]);
    }
    if (name.startsWith("absent")) {
      const [selector] = parameters[0]?.name === "MatrixSelector" ? childrenOf(parameters[0]) : parameters;
      const equal = this.#matchersOf(selector).filter(({ operator, value }) => operator === "=" && value !== "");
      const kept = new Set(equal.map(({ label }) => label));
      return { possible: kept, required: kept };
    }
    return vector;
  }

  #ofAggregation(node: SyntaxNode): Labels {
    const operator = this.#read(node.firstChild);
    const parameters = childrenOf(node.getChild("FunctionCallBody"));
    const inner = this.#labelsOf(parameters.at(-1), operator);
    for (const parameter of parameters.slice(0, -1)) this.#labelsOf(parameter, undefined);
    const [by, without] = ["By", "Without"].map((word) => this.#listAfter(node.getChild("AggregateModifier"), word));
    this.#demand(by ?? without ?? [], inner, operator);
    if (/^(?:topk|bottomk|limitk|limit_ratio)$/.test(operator)) return inner;
    const grouped = without === undefined ? only(inner, by ?? []) : minus(inner, without);
    return operator === "count_values" ? plus(grouped, [this.#read(parameters[0])]) : grouped;
  }

  #ofBinary(node: SyntaxNode): Labels {
    const children = childrenOf(node);
    const [left, operator, right] = [children[0], this.#read(children[1]), children.at(-1)];
    // A new series started at zero, so its value is its increase.
    const hasOffset = /^\s+offset\b/.test(this.#text.slice(right?.to));
    const reader =
      operator === "unless" && hasOffset && this.#read(left) === this.#read(right) ? "increase" : undefined;
    const [one, other] = [this.#labelsOf(left, reader), this.#labelsOf(right, reader)];
    if (one.scalar === true) return other;
    if (other.scalar === true) return one;
    if (operator === "or")
      return {
        possible: new Set([...one.possible, ...other.possible]),
        required: one.required.intersection(other.required),
      };
    const [on, ignoring = [], groupLeft, groupRight] = ["On", "Ignoring", "GroupLeft", "GroupRight"].map((word) =>
      this.#listAfter(node.getChild("MatchingModifierClause"), word),
    );
    this.#demand(on ?? [], one, "on, on its left,");
    this.#demand(on ?? [], other, "on, on its right,");
    if (on === undefined) this.#checkMatching(one, other, new Set(ignoring));
    if (operator === "and" || operator === "unless") return one;
    const group = groupLeft ?? groupRight;
    if (group === undefined) return on === undefined ? minus(one, ignoring) : only(one, on);
    const [many, few] = group === groupLeft ? [one, other] : [other, one];
    this.#demand(group, few, "the group");
    return plus(many, group);
  }

  #checkMatching(one: Labels, other: Labels, ignored: ReadonlySet<string>): void {
    for (const [here, there] of [
      [one, other],
      [other, one],
    ] as const) {
      for (const label of here.required)
        if (!ignored.has(label) && !there.possible.has(label))
          this.problems.push(`the two sides never match: only one has ${label}`);
    }
  }

  #demand(wanted: readonly string[], { possible }: Labels, where: string): void {
    for (const label of wanted)
      if (!possible.has(label)) this.problems.push(`${where} names ${label}, which no series has there`);
  }
}

function childrenOf(node: SyntaxNode | null | undefined): SyntaxNode[] {
  const children: SyntaxNode[] = [];
  for (let child = node?.firstChild; child; child = child.nextSibling) children.push(child);
  return children.filter(({ name }) => name !== "LineComment");
}

function only({ required, ...rest }: Labels, labels: readonly string[]): Labels {
  return { ...rest, possible: new Set(labels), required: required.intersection(new Set(labels)) };
}

function minus({ possible, required, ...rest }: Labels, labels: readonly string[]): Labels {
  const gone = new Set(labels);
  return { ...rest, possible: possible.difference(gone), required: required.difference(gone) };
}

function plus({ possible, required }: Labels, labels: readonly string[]): Labels {
  return { possible: possible.union(new Set(labels)), required };
}

/** Must match the whole value, as in Prometheus. */
function anchored(pattern: string): RegExp {
  return new RegExp(`^(?:${pattern})$`, "u");
}

/** Checks each alternative of `a|b`, because one misspelled value would not be noticed otherwise. */
function alternatives(pattern: string): readonly string[] {
  return /[()[\]\\]/.test(pattern) ? [pattern] : pattern.split("|");
}
