/**
 * Typed access to a YAML tree. A wrong type is a problem with its position; an unknown key is a warning. Null counts as
 * absent, as the schema of the declarative configuration requires. Values are never quoted, because any of them may be
 * secret.
 */
import { formatPlace, shorten, type Place, type Problem } from "../problem.ts";
import type { Position } from "../toml-document.ts";
import type { YamlMap, YamlNode } from "../yaml-documents.ts";

export interface Report {
  readonly place: (at: Position) => Place;
  readonly problems: Problem[];
  readonly warnings: string[];
}

export interface Located<T> {
  readonly value: T;
  readonly at: Position;
}

/** One map. Read every supported key, then call `end`. */
export class NodeReader {
  /** Path of the map, for messages: `tracer_provider.processors[0]`. */
  readonly path: string;
  readonly at: Position;
  readonly report: Report;
  readonly #node: YamlMap;
  readonly #known = new Set<string>();

  constructor(node: YamlMap, path: string, report: Report) {
    this.#node = node;
    this.at = node.at;
    this.path = path;
    this.report = report;
  }

  get names(): readonly string[] {
    return [...this.#node.entries.keys()];
  }

  string(name: string): Located<string> | undefined {
    const node = this.node(name);
    if (node === undefined) return undefined;
    return node.kind === "string" ? { value: node.value, at: node.at } : this.#expected(name, node, "a string");
  }

  integer(name: string, minimum = 0): Located<number> | undefined {
    const node = this.node(name);
    if (node === undefined) return undefined;
    const fits = node.kind === "integer" && Number.isSafeInteger(node.value) && node.value >= minimum;
    return fits ? { value: node.value, at: node.at } : this.#expected(name, node, `an integer of at least ${minimum}`);
  }

  /** Reads a number from 0 to 1. */
  ratio(name: string): Located<number> | undefined {
    const node = this.node(name);
    if (node === undefined) return undefined;
    const fits = (node.kind === "integer" || node.kind === "float") && node.value >= 0 && node.value <= 1;
    return fits ? { value: node.value, at: node.at } : this.#expected(name, node, "a number from 0 to 1");
  }

  boolean(name: string): Located<boolean> | undefined {
    const node = this.node(name);
    if (node === undefined) return undefined;
    return node.kind === "boolean" ? { value: node.value, at: node.at } : this.#expected(name, node, "true or false");
  }

  choice<const V extends string>(name: string, values: readonly V[]): Located<V> | undefined {
    const node = this.node(name);
    if (node === undefined) return undefined;
    const value = node.kind === "string" ? values.find((candidate) => candidate === node.value) : undefined;
    return value === undefined
      ? this.#expected(name, node, values.join(", ").replace(/, ([^,]*)$/, " or $1"))
      : { value, at: node.at };
  }

  /** Returns a value of any type, or undefined if it is absent or null. */
  node(name: string): YamlNode | undefined {
    this.#known.add(name);
    const node = this.#node.entries.get(name)?.node;
    return node === undefined || node.kind === "null" ? undefined : node;
  }

  map(name: string): NodeReader | undefined {
    const node = this.node(name);
    return node === undefined ? undefined : this.#asMap(node, this.pathOf(name), "a map");
  }

  /** A list of maps. */
  maps(name: string): readonly NodeReader[] {
    const node = this.node(name);
    if (node === undefined) return [];
    if (node.kind !== "list") {
      this.#expected(name, node, "a list");
      return [];
    }
    return node.items
      .map((item, index) => this.#asMap(item, `${this.pathOf(name)}[${index}]`, "a map"))
      .filter((reader) => reader !== undefined);
  }

  /** The only key of a map that represents a choice (`exporter: { otlp_http: … }`). Its value is a map or absent. */
  variant(): { readonly name: string; readonly reader: NodeReader } | undefined {
    const [name, ...others] = this.names;
    if (name === undefined || others.length > 0) return this.fail(this.at, "expected exactly one key");
    const empty: YamlMap = { at: this.at, kind: "map", entries: new Map() };
    const node = this.node(name) ?? empty;
    const reader = this.#asMap(node, this.pathOf(name), "a map or nothing");
    return reader === undefined ? undefined : { name, reader };
  }

  /** Warns that the key has no effect, if it has a value. */
  unsupported(name: string, reason: string): void {
    const node = this.node(name);
    if (node !== undefined) this.warn(node.at, `${this.pathOf(name)} has no effect: ${reason}`);
  }

  /** Accepts any value without a warning. */
  ignore(name: string): void {
    this.#known.add(name);
  }

  /** Warns about all keys that were not read. */
  end(): void {
    for (const [name, { keyAt }] of this.#node.entries) {
      if (!this.#known.has(name))
        this.warn(keyAt, `${this.pathOf(shorten(name))} has no effect: Blixard does not know it`);
    }
  }

  fail(at: Position, message: string, path = this.path): undefined {
    const key = path === "" ? {} : { key: path };
    this.report.problems.push({ place: this.report.place(at), ...key, message });
    return undefined;
  }

  warn(at: Position, message: string): void {
    this.report.warnings.push(`${formatPlace(this.report.place(at))}: ${message}`);
  }

  pathOf(name: string): string {
    return this.path === "" ? name : `${this.path}.${name}`;
  }

  #asMap(node: YamlNode, path: string, expectation: string): NodeReader | undefined {
    if (node.kind === "map") return new NodeReader(node, path, this.report);
    return this.fail(node.at, `expected ${expectation}`, path);
  }

  #expected(name: string, node: YamlNode, expectation: string): undefined {
    return this.fail(node.at, `expected ${expectation}, found ${kindNames[node.kind]}`, this.pathOf(name));
  }
}

const kindNames: Readonly<Record<YamlNode["kind"], string>> = {
  null: "nothing",
  string: "another string",
  integer: "an integer",
  float: "a number",
  boolean: "a boolean",
  list: "a list",
  map: "a map",
};
