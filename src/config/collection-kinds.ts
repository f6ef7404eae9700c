/** Kinds for several values of one kind: lists and maps. */
import { percentDecoded } from "#base/url-parts.ts";
import { parseTomlDocument, type TomlNode } from "./toml-document.ts";
import { quote, type ReadContext, type ValueKind } from "./value-kinds.ts";

const MAXIMUM_ITEMS = 1024;
export const QUOTE_DOTS = 'expected a string. A name with a dot needs quotes, as in "a.b" = "value"';

/** An array in TOML. As text, it is comma-separated, or written as in TOML. */
export function list<T>(item: ValueKind<T>, maximumItems: number = MAXIMUM_ITEMS): ValueKind<readonly T[]> {
  const tooMany = `expected at most ${maximumItems} items`;
  const complete = (items: readonly (T | undefined)[]): readonly T[] | undefined => {
    const read = items.filter((value) => value !== undefined);
    return read.length === items.length ? read : undefined;
  };
  return orAsInToml<readonly T[], "">("array", {
    type: `list of ${item.type}`,
    unit: "",
    secret: item.secret,
    fromToml(node, context) {
      if (node.kind !== "array")
        return context.fail(`expected a list of ${item.type}`, { node, hideText: item.secret });
      if (node.items.length > maximumItems) return context.fail(tooMany, { node, hideText: true });
      return complete(node.items.map((element) => item.fromToml(element, context)));
    },
    fromText(value, context) {
      const parts = commaSeparated(value);
      return parts.length > maximumItems
        ? context.fail(tooMany, { hideText: true })
        : complete(parts.map((part) => item.fromText(part, context)));
    },
    show: (value) => `[${value.map((element) => item.show(element)).join(", ")}]`,
  });
}

export interface MapOptions {
  readonly keyPattern: RegExp;
  readonly keyExpectation: string;
}

/** A table in TOML. As text, `key=value,key=value` with percent-encoded values, like OpenTelemetry's headers. */
export function map<T, Unit extends string>(
  item: ValueKind<T, Unit>,
  options: MapOptions,
): ValueKind<Readonly<Record<string, T>>, Unit> {
  const build = (pairs: readonly (readonly [string, T | undefined])[]): Readonly<Record<string, T>> | undefined => {
    if (pairs.some(([, value]) => value === undefined)) return undefined;
    return Object.fromEntries(pairs.flatMap(([name, value]) => (value === undefined ? [] : [[name, value]])));
  };
  const keyFits = (name: string): boolean => options.keyPattern.test(name) && name !== "__proto__";
  return orAsInToml<Readonly<Record<string, T>>, Unit>("table", {
    type: `table of ${item.type}`,
    unit: item.unit,
    secret: item.secret,
    fromToml(node, context) {
      if (node.kind !== "table")
        return context.fail(`expected a table of ${item.type}`, { node, hideText: item.secret });
      if (node.entries.size > MAXIMUM_ITEMS)
        return context.fail(`expected at most ${MAXIMUM_ITEMS} entries`, { node, hideText: true });
      return build(
        [...node.entries].map(([name, entry]) => {
          if (keyFits(name) && entry.node.kind === "table" && item.type.startsWith("string"))
            return [name, context.fail(QUOTE_DOTS, { node: entry.node })];
          if (keyFits(name)) return [name, item.fromToml(entry.node, context)];
          return [
            name,
            context.fail(options.keyExpectation, { node: { ...entry.node, at: entry.keyAt, text: quote(name) } }),
          ];
        }),
      );
    },
    fromText(value, context) {
      const parts = commaSeparated(value);
      if (parts.length > MAXIMUM_ITEMS)
        return context.fail(`expected at most ${MAXIMUM_ITEMS} entries`, { hideText: true });
      const failure = { hideText: item.secret };
      return build(
        parts.map((part) => {
          const pair = parsePair(part);
          if (pair === undefined)
            return [part, context.fail("expected key=value,key=value with percent-encoded values", failure)];
          const [name, text] = pair;
          return [name, keyFits(name) ? item.fromText(text, context) : context.fail(options.keyExpectation, failure)];
        }),
      );
    },
    show: (value) => {
      const pairs = Object.entries(value).map(([name, element]) => `${showKey(name)} = ${item.show(element)}`);
      return pairs.length === 0 ? "{}" : `{ ${pairs.join(", ")} }`;
    },
  });
}

/** The reference and `config show` print lists and tables as TOML, so people copy that form into variables. */
function orAsInToml<T, Unit extends string>(shape: TomlNode["kind"], kind: ValueKind<T, Unit>): ValueKind<T, Unit> {
  function fromText(value: string, context: ReadContext): T | undefined {
    if (!/^\s*[[{]/.test(value)) return kind.fromText(value, context);
    const { root, problems } = parseTomlDocument("", `value = ${value}`);
    const node = problems.length === 0 ? root.entries.get("value")?.node : undefined;
    return node?.kind === shape ? kind.fromToml(node, context) : kind.fromText(value, context);
  }
  return { ...kind, fromText };
}

export function commaSeparated(text: string): readonly string[] {
  return text
    .split(",")
    .map((part) => part.trim())
    .filter((part) => part !== "");
}

/** Parses and percent-decodes `key=value`. Returns undefined if it is malformed. */
export function parsePair(part: string): readonly [key: string, value: string] | undefined {
  const equals = part.indexOf("=");
  const name = percentDecoded(part.slice(0, equals).trim());
  const decoded = percentDecoded(part.slice(equals + 1).trim());
  return equals <= 0 || name === undefined || decoded === undefined ? undefined : [name, decoded];
}

function showKey(name: string): string {
  return /^[\w-]+$/.test(name) ? name : quote(name);
}
