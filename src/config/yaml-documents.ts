/**
 * Parses YAML 1.2 with merge keys into trees with positions. It knows no keys, and leaves the meaning of scalars to its
 * caller. Depth and size are limited, including what aliases create. Pure.
 */
import {
  isAlias,
  isMap,
  isScalar,
  isSeq,
  LineCounter,
  type Node,
  type Pair,
  parseAllDocuments,
  type Scalar,
  visit,
  type YAMLError,
} from "yaml";
import type { Place, Problem } from "./problem.ts";
import type { Position } from "./toml-document.ts";

/** `tag` is one that the text has, such as `!reset`. */
export type YamlNode = { readonly at: Position; readonly tag?: string } & YamlValue;
export type YamlValue =
  | { readonly kind: "null" }
  | { readonly kind: "string"; readonly value: string }
  | { readonly kind: "integer" | "float"; readonly value: number }
  | { readonly kind: "boolean"; readonly value: boolean }
  | { readonly kind: "list"; readonly items: readonly YamlNode[] }
  | { readonly kind: "map"; readonly entries: ReadonlyMap<string, YamlEntry> };
export type YamlMap = YamlNode & { readonly kind: "map" };
export interface YamlEntry {
  readonly keyAt: Position;
  readonly node: YamlNode;
}

export interface YamlText {
  readonly place: (at: Position) => Place;
  readonly text: string;
  readonly maximumNodes: number;
  readonly readScalar: (scalar: Scalar, refuse: (message: string) => void) => YamlValue;
  /** Returns true for a mistake that the format's other readers accept. */
  readonly isTolerated?: (error: YAMLError) => boolean;
}

export const MAXIMUM_YAML_DEPTH = 32;
export const MAXIMUM_YAML_CHARACTERS = 4 * 1024 * 1024;
const MAXIMUM_PROBLEMS = 20;

/** Returns no documents if there are problems. Never throws because of the text's content. */
export function parseYamlDocuments(source: YamlText, problems: Problem[]): readonly YamlNode[] {
  const lines = new LineCounter();
  const positionOf = (offset: number): Position => {
    const { line, col } = lines.linePos(offset);
    return { line: Math.max(1, line), column: Math.max(1, col) };
  };
  const own: Problem[] = [];
  const refuse = (at: Position, message: string): void => {
    if (own.length < MAXIMUM_PROBLEMS) own.push({ place: source.place(at), message });
  };
  let trees: readonly YamlNode[] = [];
  try {
    // Duplicate keys are detected here, because the parser would compare each key with all others.
    const documents = parseAllDocuments(source.text, {
      version: "1.2",
      schema: "core",
      lineCounter: lines,
      prettyErrors: false,
      uniqueKeys: false,
      logLevel: "error",
    });
    for (const error of documents.flatMap(({ errors }) => errors)) {
      if (source.isTolerated?.(error) !== true) refuse(positionOf(error.pos[0]), `not YAML: ${describe(error.code)}`);
    }
    const builder = new TreeBuilder(source, positionOf, refuse);
    if (own.length === 0) trees = documents.map(({ contents }) => builder.buildDocument(contents));
  } catch (error) {
    // The parser is recursive, so extreme nesting causes a RangeError.
    if (!(error instanceof RangeError)) throw error;
    refuse({ line: 1, column: 1 }, "a value is nested too deeply");
  }
  problems.push(...own);
  return own.length === 0 ? trees : [];
}

/** The parser's messages quote the text, which may be secret. Its codes do not. */
function describe(code: string): string {
  return code.toLowerCase().replaceAll("_", " ");
}

type Report = (at: Position, message: string) => void;

class TreeBuilder {
  readonly #source: YamlText;
  readonly #positionOf: (offset: number) => Position;
  readonly #report: Report;
  readonly #targets = new Map<Node, Node | undefined>();
  #nodes = 0;
  #characters = 0;
  #isPastLimit = false;

  constructor(source: YamlText, positionOf: (offset: number) => Position, report: Report) {
    this.#source = source;
    this.#positionOf = positionOf;
    this.#report = report;
  }

  /** An anchor can be defined again, so each alias is bound in the order of the text before anything is expanded. */
  buildDocument(root: Node | null): YamlNode {
    const anchors = new Map<string, Node>();
    visit(root, {
      Alias: (_key, alias) => void this.#targets.set(alias, anchors.get(alias.source)),
      Value: (_key, node) => void (node.anchor !== undefined && anchors.set(node.anchor, node)),
    });
    return this.#build(root, 0);
  }

  #build(node: Node | null, depth: number): YamlNode {
    const at = this.#positionOf(node?.range?.[0] ?? 0);
    this.#nodes++;
    if (isScalar(node)) this.#characters += node.source?.length ?? 0;
    const excess = this.#findExcess(depth);
    if (excess !== undefined && !this.#isPastLimit) this.#report(at, excess);
    this.#isPastLimit ||= excess !== undefined;
    if (node === null || this.#isPastLimit) return { at, kind: "null" };
    if (isAlias(node)) {
      const target = this.#targets.get(node);
      if (target !== undefined) return this.#build(target, depth + 1);
      this.#report(at, "the alias has no anchor before it");
      return { at, kind: "null" };
    }
    const located = node.tag === undefined ? { at } : { at, tag: node.tag };
    if (isMap<Node, Node | null>(node)) return { ...located, kind: "map", entries: this.#entries(node.items, depth) };
    if (isSeq<Node>(node))
      return { ...located, kind: "list", items: node.items.map((item) => this.#build(item, depth + 1)) };
    if (!isScalar(node)) return { at, kind: "null" };
    return { ...located, ...this.#source.readScalar(node, (message) => this.#report(at, message)) };
  }

  #findExcess(depth: number): string | undefined {
    const { maximumNodes } = this.#source;
    if (depth > MAXIMUM_YAML_DEPTH) return `nested deeper than ${MAXIMUM_YAML_DEPTH} levels`;
    if (this.#nodes > maximumNodes) return `has more than ${maximumNodes} values, aliases resolved`;
    if (this.#characters <= MAXIMUM_YAML_CHARACTERS) return undefined;
    return `has more than ${MAXIMUM_YAML_CHARACTERS} characters, aliases resolved`;
  }

  #entries(pairs: readonly Pair<Node, Node | null>[], depth: number): ReadonlyMap<string, YamlEntry> {
    const entries = new Map<string, YamlEntry>();
    let merged: YamlNode | undefined;
    for (const { key: written, value } of pairs) {
      if (this.#isPastLimit) break;
      const keyAt = this.#positionOf(written.range?.[0] ?? 0);
      const key = isAlias(written) ? this.#targets.get(written) : written;
      if (!isScalar(key)) {
        this.#report(keyAt, "expected a plain key");
        continue;
      }
      const name = key.source ?? String(key.value);
      const isMerge = name === "<<" && key.type === "PLAIN";
      if (isMerge ? merged !== undefined : entries.has(name)) this.#report(keyAt, "this key is already there");
      else if (isMerge) merged = this.#build(value, depth + 1);
      else entries.set(name, { keyAt, node: this.#build(value, depth + 1) });
    }
    if (merged !== undefined && !this.#isPastLimit) this.#merge(merged, entries);
    return entries;
  }

  /** The merge key of YAML 1.1: the map's own keys count first, then those of earlier maps. */
  #merge(merged: YamlNode, entries: Map<string, YamlEntry>): void {
    for (const map of merged.kind === "list" ? merged.items : [merged]) {
      if (map.kind !== "map") this.#report(map.at, "expected a map, or a list of maps, after <<");
      else for (const [name, entry] of map.entries) entries.getOrInsert(name, entry);
    }
  }
}
