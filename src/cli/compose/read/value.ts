/**
 * The values of Compose files, in their long forms and with their places. Pure.
 *
 * A list whose items have an identity, such as `environment` or `volumes`, is a map here. So one rule merges files and
 * resolves `extends`. Source: the Compose specification, "Merge and override".
 */
import type { Place, Problem } from "#config/problem.ts";
import { plain, type Text } from "./text.ts";

export interface Origin {
  readonly place: Place;
  /** For example `services.web.ports`. */
  readonly key: string;
}

/** Without a text, items or entries, it is null. */
export interface Value extends Origin {
  readonly text?: Text;
  readonly items?: readonly Value[];
  readonly entries?: ReadonlyMap<string, Value>;
  /** What it does to the value of an earlier file, instead of being merged with it. */
  readonly merging?: "replace" | "reset";
}

/** Collects all that the user is told, so that one run reports everything. */
export class Report {
  readonly #problems = new Map<string, Problem>();
  readonly #notes = new Map<string, Problem[]>();
  readonly #lasting = new Set<string>();

  get problems(): readonly Problem[] {
    return [...this.#problems.values()];
  }

  /** A note that applies to several places is there once. */
  get notes(): readonly Problem[] {
    return [...this.#notes.values()].flatMap(([first, ...others]) => {
      const places = others.length === 1 ? "1 more place" : `${others.length} more places`;
      return first === undefined ? [] : others.length === 0 ? first : { ...first, key: `${first.key} and ${places}` };
    });
  }

  add(problem: Problem): void {
    this.#problems.getOrInsert(JSON.stringify([problem.place, problem.message]), problem);
  }

  refuse({ place, key }: Origin, message: string): undefined {
    this.add({ place, ...(key !== "" && { key }), message });
    return undefined;
  }

  /** Returns whether each apply should repeat the note. */
  isLasting({ message }: Problem): boolean {
    return this.#lasting.has(message);
  }

  /** Notes a likely mistake. Any other note explains a difference from Docker, and an apply shows it only once. */
  warn(origin: Origin, message: string): undefined {
    this.#lasting.add(message);
    return this.note(origin, message);
  }

  note({ place, key }: Origin, message: string): undefined {
    this.#notes.getOrInsert(message, []).push({ place, key, message });
    return undefined;
  }
}

export function mergeValues(base: Value | undefined, over: Value): Value {
  if (base === undefined || over.merging !== undefined) return over;
  const { place, key } = over;
  if (base.entries !== undefined && over.entries !== undefined) {
    const entries = new Map(base.entries);
    for (const [name, value] of over.entries) entries.set(name, mergeValues(entries.get(name), value));
    return { place, key, entries };
  }
  if (base.items !== undefined && over.items !== undefined) {
    const known = new Set(base.items.map((item) => textOf(item)));
    const added = over.items.filter((item) => item.text === undefined || !known.has(textOf(item)));
    return { place, key, items: [...base.items, ...added] };
  }
  return (over.text ?? over.items ?? over.entries) === undefined ? base : over;
}

export function valueAt(value: Value | undefined, ...path: readonly string[]): Value | undefined {
  const found = path.reduce((outer, name) => outer?.entries?.get(name), value);
  return found?.merging === "reset" ? undefined : found;
}

export function entriesOf(value: Value | undefined, ...path: readonly string[]): readonly (readonly [string, Value])[] {
  return [...(valueAt(value, ...path)?.entries ?? [])].filter(([, { merging }]) => merging !== "reset");
}

export function itemsOf(value: Value | undefined, ...path: readonly string[]): readonly Value[] {
  return valueAt(value, ...path)?.items ?? [];
}

/** It is empty if there is none. */
export function textOf(value: Value | undefined, ...path: readonly string[]): string {
  const text = valueAt(value, ...path)?.text;
  return text === undefined ? "" : plain(text);
}

export function textsOf(value: Value | undefined, ...path: readonly string[]): readonly string[] {
  return itemsOf(value, ...path).map((item) => textOf(item));
}

export function numberOf(value: Value | undefined, ...path: readonly string[]): number | undefined {
  const text = textOf(value, ...path);
  return text === "" ? undefined : Number(text);
}

export function flagOf(value: Value | undefined, ...path: readonly string[]): boolean | undefined {
  const text = textOf(value, ...path);
  return text === "" ? undefined : text === "true";
}
