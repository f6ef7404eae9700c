/** A shape reads the forms that a key may have, and returns its long form. It reports all others. */
import { homedir } from "node:os";
import { join, resolve } from "node:path";
import { BlixardError, messageWithHint } from "#base/errors.ts";
import { parseDuration } from "#base/quantity.ts";
import { type Place, shorten } from "#config/problem.ts";
import { suggest } from "#config/suggest.ts";
import type { Position } from "#config/toml-document.ts";
import type { YamlNode } from "#config/yaml-documents.ts";
import { literal, plain, sliceText, splitCommand, type Text } from "./text.ts";
import { type Origin, type Report, textOf, type Value } from "./value.ts";

export interface Reading {
  readonly report: Report;
  /** Relative paths begin here. */
  readonly directory: string;
  placeAt(position: Position): Place;
  /** @throws BlixardError USAGE */
  interpolate(template: string, origin: Origin): Text;
}

/** Undefined: the value is invalid, and that is reported. */
export type Shape = (node: YamlNode, origin: Origin, reading: Reading) => Value | undefined;

/** What happens to a key. The reference shows the text, and so does the note or the refusal. */
export interface Key {
  readonly fate: "used" | "ignored" | "refused";
  readonly text: string;
  readonly shape: Shape;
  readonly inner?: Keys;
  /** It is a list or a map, and each of its members has the inner keys. */
  readonly isCollection?: boolean;
}
export type Keys = Readonly<Record<string, Key>>;

export const EXTENSION = "x-blixard";
const MERGING: Readonly<Record<string, Value["merging"]>> = { "!reset": "reset", "!override": "replace" };

/** Every value is read through this, because any may be null or have a tag. */
export function read(shape: Shape, node: YamlNode, origin: Origin, reading: Reading): Value | undefined {
  const merging = MERGING[node.tag ?? ""];
  try {
    const value = node.kind === "null" || merging === "reset" ? origin : shape(node, origin, reading);
    return value && merging ? { ...value, merging } : value;
  } catch (error) {
    if (!(error instanceof BlixardError)) throw error;
    return reading.report.refuse(origin, messageWithHint(error));
  }
}

export function withText({ place, key }: Origin, text: Text | string): Value {
  return { place, key, text: typeof text === "string" ? literal(text) : text };
}

/** Leaves out those that are undefined or empty. */
export function withEntries(origin: Origin, entries: Readonly<Record<string, Value | string | undefined>>): Value {
  const given = Object.entries(entries).flatMap(([name, value]) =>
    value ? [[name, typeof value === "string" ? withText(origin, value) : value] as const] : [],
  );
  return { place: origin.place, key: origin.key, entries: new Map(given) };
}

export const text: Shape = (node, origin, reading) => {
  if (node.kind === "string") return withText(origin, reading.interpolate(node.value, origin));
  if ("value" in node) return withText(origin, String(node.value));
  return reading.report.refuse(origin, `expected a text, found a ${node.kind}`);
};

/** An empty text, as from a variable that is not set, counts as none. @param convert returns undefined to refuse it */
export function converted(expectation: string, convert: (given: string) => string | number | undefined): Shape {
  return (node, origin, reading) => {
    const value = text(node, origin, reading);
    const given = textOf(value).trim();
    if (given === "") return value && origin;
    const result = convert(given);
    return result === undefined
      ? reading.report.refuse(origin, `expected ${expectation}`)
      : withText(origin, `${result}`);
  };
}

export const flag = converted("true or false", (given) =>
  /^(?:true|y|yes|on)$/i.test(given) ? "true" : /^(?:false|n|no|off)$/i.test(given) ? "false" : undefined,
);
export const integer = converted("a whole number", (given) => (/^-?\d{1,18}$/.test(given) ? given : undefined));
export const decimal = converted("a number", (given) => (/^(?:\d+\.?\d*|\.\d+)$/.test(given) ? given : undefined));
/** In milliseconds. */
export const duration = converted("a duration such as 1m30s", (given) => parseDuration(given));
/** In bytes. All units are binary, as in Docker. */
export const size = converted("a size such as 512m", (given) => {
  const [, amount, unit = ""] = /^(\d+(?:\.\d+)?) ?([kmgtp]?)i?b?$/i.exec(given) ?? [];
  return amount && Math.floor(Number(amount) * 1024 ** (unit === "" ? 0 : "kmgtp".indexOf(unit.toLowerCase()) + 1));
});

export function choice(...words: readonly string[]): Shape {
  return converted(words.join(" or "), (given) => words.find((word) => word === given));
}

export const pullPolicy = converted(
  "always, never, missing, build, daily, weekly or every_12h",
  (given) =>
    /^(?:always|never|build|missing|if_not_present|refresh|daily|weekly|every_(?:\d+[wdhms])+)$/.exec(given)?.[0],
);

const octal = converted("a mode such as 0440", (given) => /^(?:0o?)?([0-7]{1,4})$/.exec(given)?.[1]);
/** In octal digits. YAML has already made a number of `0440`. */
export const mode: Shape = (node, origin, reading) =>
  node.kind === "integer" ? withText(origin, node.value.toString(8)) : octal(node, origin, reading);

export function resolvePath(given: string, { directory }: Pick<Reading, "directory">): string {
  return /^~(?:[\\/]|$)/.test(given) ? join(homedir(), given.slice(1)) : resolve(directory, given);
}

/** It becomes absolute, because `extends` and `include` bring values from other folders. */
export const path: Shape = (node, origin, reading) => {
  const value = text(node, origin, reading);
  return value && withText(origin, resolvePath(textOf(value), reading));
};

export function isAddress(given: string): boolean {
  return /^(?:[a-z][a-z0-9+.-]*:\/\/|git@|github\.com\/|service:|target:)/i.test(given);
}

export const pathOrAddress: Shape = (node, origin, reading) => {
  const value = text(node, origin, reading);
  return value && !isAddress(textOf(value)) ? withText(origin, resolvePath(textOf(value), reading)) : value;
};

export function listOf(item: Shape): Shape {
  return (node, origin, reading) => {
    if (node.kind !== "list") return reading.report.refuse(origin, "expected a list");
    const items = node.items.flatMap(
      (each) => read(item, each, { key: origin.key, place: reading.placeAt(each.at) }, reading) ?? [],
    );
    return { ...origin, items };
  };
}

export function oneOrMore(item: Shape): Shape {
  return (node, origin, reading) =>
    listOf(item)(node.kind === "list" ? node : { at: node.at, kind: "list", items: [node] }, origin, reading);
}

/** @param shapeOf returns undefined to leave an entry out */
function entriesBy(shapeOf: (name: string, origin: Origin, report: Report) => Shape | undefined): Shape {
  return (node, origin, reading) => {
    if (node.kind !== "map") return reading.report.refuse(origin, "expected a map");
    const entries = new Map<string, Value>();
    for (const [name, entry] of node.entries) {
      const key = origin.key === "" ? shorten(name) : `${origin.key}.${shorten(name)}`;
      const inner = { place: reading.placeAt(entry.keyAt), key };
      const shape = shapeOf(name, inner, reading.report);
      const value = shape && read(shape, entry.node, inner, reading);
      if (value !== undefined) entries.set(name, value);
    }
    return { ...origin, entries };
  };
}

export function mapOf(item: Shape): Shape {
  return entriesBy(() => item);
}

/** @param other reads the keys that are not in the table. Without it, they are refused. */
export function section(keys: Keys, other?: Shape): Shape {
  return entriesBy((name, origin, report) => {
    if (Object.hasOwn(keys, name)) return keys[name]?.shape;
    if (other !== undefined) return other;
    const similar = suggest(name, Object.keys(keys));
    // Other tools have extensions of their own, but a mistyped one of ours would silently lose its settings.
    if (name.startsWith("x-") && similar !== EXTENSION) return undefined;
    const advice = similar === undefined ? "Check its spelling and its indentation." : `Did you mean "${similar}"?`;
    return report.refuse(origin, `Compose has no such key here. ${advice}`);
  });
}

export const anything: Shape = (node, origin, reading) =>
  (node.kind === "map" ? mapOf(anything) : node.kind === "list" ? listOf(anything) : text)(node, origin, reading);

/** @param expand makes the long form of the short one, which is a text */
export function shortOrLong(long: Shape, expand: (short: Value, reading: Reading) => Value | undefined): Shape {
  return (node, origin, reading) => {
    if (node.kind === "map") return long(node, origin, reading);
    const short = text(node, origin, reading);
    return short && expand(short, reading);
  };
}

/** The short form is the value of one key of the long form. */
export function abbreviated(name: string, keys: Keys): Shape {
  return (node, origin, reading) => {
    if (node.kind === "map") return section(keys)(node, origin, reading);
    const value = keys[name]?.shape(node, origin, reading);
    return value && withEntries(origin, { [name]: value });
  };
}

/** Makes a map of a list. An item replaces an earlier one with the same identity, also that of an earlier file. */
export function indexed(list: Shape, identityOf: (item: Value) => string): Shape {
  return (node, origin, reading) => {
    const items = list(node, origin, reading)?.items?.filter((item) => (item.text ?? item.entries) !== undefined);
    return items && { ...origin, entries: new Map(items.map((item) => [identityOf(item), replacing(item)])) };
  };
}

function replacing(value: Value): Value {
  return { merging: "replace", ...value };
}

export function replaced(shape: Shape): Shape {
  return (node, origin, reading) => {
    const value = shape(node, origin, reading);
    return value && replacing(value);
  };
}

/** A list of names stands for a map whose entries have no settings. */
export function namesOrMap(item: Shape): Shape {
  return (node, origin, reading) => {
    if (node.kind !== "list") return mapOf(item)(node, origin, reading);
    const names = listOf(text)(node, origin, reading)?.items ?? [];
    return { ...origin, entries: new Map(names.map((name) => [textOf(name), withEntries(name, {})])) };
  };
}

/** A map, or a list of `NAME=VALUE`. A name without a value is null. */
export const pairs: Shape = (node, origin, reading) => {
  const given =
    node.kind === "list"
      ? listOf(text)(node, origin, reading)?.items?.map(splitPair)
      : mapOf(text)(node, origin, reading)?.entries;
  return given && { ...origin, entries: new Map([...given].map(([name, value]) => [name, replacing(value)])) };
};

function splitPair({ place, key, text: whole = literal("") }: Value): readonly [string, Value] {
  const [name = "", value] = plain(whole).split("=", 2);
  return [name, value === undefined ? { place, key } : { place, key, text: sliceText(whole, name.length + 1) }];
}

/** A list of words, or a line that is split into them. */
export const command: Shape = replaced((node, origin, reading) => {
  if (node.kind === "list") return listOf(text)(node, origin, reading);
  const line = text(node, origin, reading)?.text;
  if (line === undefined) return undefined;
  const { words, isCut } = splitCommand(line);
  if (isCut) {
    const advice = "For a shell, write sh -c '…'.";
    reading.report.warn(origin, `as in Compose, the command ends before its first ; & | < or >. ${advice}`);
  }
  return { ...origin, items: words.map((word) => withText(origin, word)) };
});
