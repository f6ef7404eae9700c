/** The tables of a TOML file, of which each line knows the place in the Compose file that it comes from. Pure. */
import { quote } from "#config/value-kinds.ts";
import { escapeReferences } from "#model/applied.ts";
import type { Origin } from "../read/value.ts";

/** A string whose `${env:NAME}` and `${file:PATH}` are meant as references. */
export interface WithReferences {
  readonly written: string;
}

export type Item = string | number | boolean | WithReferences | readonly Item[] | ReadonlyMap<string, Item>;

export interface Line {
  readonly text: string;
  readonly origin: Origin;
}

export class Table {
  readonly origin: Origin;
  readonly #keys = new Map<string, { readonly item: Item; readonly origin: Origin }>();
  readonly #children = new Map<string, Table>();

  constructor(origin: Origin, items: Readonly<Record<string, Item | undefined>> = {}) {
    this.origin = origin;
    for (const [name, item] of Object.entries(items)) this.set(name, item);
  }

  /** Leaves the key out if the item is empty. */
  set(name: string, item: Item | undefined, origin = this.origin): void {
    const isEmpty = item === "" || (isList(item) && item.length === 0) || (isMap(item) && item.size === 0);
    if (item !== undefined && !isEmpty) this.put(name, item, origin);
  }

  /** A map adds to the one that is there. Any other item replaces it. */
  put(name: string, item: Item, origin: Origin): void {
    const [before, child] = [this.#keys.get(name)?.item, this.#children.get(name)];
    if (isMap(item) && child !== undefined) for (const [key, inner] of item) child.put(key, inner, origin);
    else this.#keys.set(name, { item: isMap(before) && isMap(item) ? new Map([...before, ...item]) : item, origin });
  }

  has(name: string): boolean {
    return this.#keys.has(name);
  }

  child(name: string, origin = this.origin): Table {
    return this.#children.getOrInsertComputed(name, () => new Table(origin));
  }

  /** @param path is empty for the top of the file */
  *lines(...path: readonly string[]): Iterable<Line> {
    const { origin } = this;
    const header = path.map(writeKey).join(".");
    if (path.length === 1)
      yield* [
        { text: "", origin },
        { text: `[[${header}]]`, origin },
      ];
    if (path.length > 1 && this.#keys.size > 0) yield { text: `[${header}]`, origin };
    for (const [name, key] of this.#keys)
      yield { text: `${writeKey(name)} = ${writeItem(key.item)}`, origin: key.origin };
    for (const [name, child] of this.#children) yield* child.lines(...path, name);
  }
}

function isList(item: Item | undefined): item is readonly Item[] {
  return Array.isArray(item);
}

function isMap(item: Item | undefined): item is ReadonlyMap<string, Item> {
  return item instanceof Map;
}

function writeKey(name: string): string {
  return /^[\w-]+$/.test(name) ? name : quote(name);
}

function writeItem(item: Item): string {
  if (typeof item === "string") return quote(escapeReferences(item));
  if (typeof item !== "object") return String(item);
  if (isList(item)) return `[${item.map(writeItem).join(", ")}]`;
  if (!isMap(item)) return quote(item.written);
  return `{ ${[...item].map(([name, inner]) => `${writeKey(name)} = ${writeItem(inner)}`).join(", ")} }`;
}
