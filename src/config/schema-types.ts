/**
 * Building blocks of a schema: sections of keys, each with a kind, a default and a description. Validation, environment
 * variables, `config show`, the reference and the type of the configuration are derived from it.
 */
import type { ValueKind } from "./value-kinds.ts";

/** Input for computed defaults. */
export interface DefaultContext {
  readonly host: ConfigHost;
  /** The value of another key (or its default), by full path. Cycles are not allowed. */
  readonly get: (path: string) => unknown;
}

/** Facts about the machine and the process, for defaults. */
export interface ConfigHost {
  readonly isRoot: boolean;
  readonly workingDirectory: string;
}

export type Default<T> =
  | { readonly kind: "none" }
  | { readonly kind: "value"; readonly value: T }
  /** `text` describes the default in the reference. */
  | { readonly kind: "computed"; readonly text: string; compute(context: DefaultContext): T }
  /** The value of another key of the same kind while `when` is true, otherwise `otherwise`. */
  | { readonly kind: "follows"; readonly path: string; readonly otherwise: T; when(context: DefaultContext): boolean };

export interface Key<T, Unit extends string = string> {
  readonly kind: ValueKind<T, Unit>;
  readonly description: string;
  readonly default: Default<T>;
  readonly required: boolean;
}

export interface Section<Keys extends SectionKeys = SectionKeys> {
  readonly description: string;
  readonly keys: Keys;
}

export interface SectionKeys {
  readonly [name: string]: Key<unknown> | Section;
}

type CamelCase<Name extends string> = Name extends `${infer Head}_${infer Tail}`
  ? `${Head}${Capitalize<CamelCase<Tail>>}`
  : Name;
type PropertyName<Name extends string, Item> =
  Item extends Key<unknown, infer Unit> ? `${CamelCase<Name>}${Unit}` : CamelCase<Name>;

/** The typed object of a schema: nested like the TOML file, in camelCase, with units last. */
export type ObjectOf<Keys> = {
  readonly [Name in keyof Keys & string as PropertyName<Name, Keys[Name]>]: Keys[Name] extends Section<infer Inner>
    ? ObjectOf<Inner>
    : Keys[Name] extends Key<infer T>
      ? T
      : never;
};

/** Property name of a key in `ObjectOf`. */
export function propertyName(name: string, unit: string): string {
  return name.replaceAll(/_(.)/g, (_, letter: string) => letter.toUpperCase()) + unit;
}

export function isSection(item: Key<unknown> | Section): item is Section {
  return "keys" in item;
}

export function section<const Keys extends SectionKeys>(description: string, keys: Keys): Section<Keys> {
  return { description, keys };
}

export function optional<T, Unit extends string>(
  kind: ValueKind<T, Unit>,
  description: string,
): Key<T | undefined, Unit> {
  return { kind, description, default: { kind: "none" }, required: false };
}

export function required<T, Unit extends string>(kind: ValueKind<T, Unit>, description: string): Key<T, Unit> {
  return { kind, description, default: { kind: "none" }, required: true };
}

/** A key with a fixed default. */
export function withDefault<T, Unit extends string>(
  kind: ValueKind<T, Unit>,
  value: NoInfer<T>,
  description: string,
): Key<T, Unit> {
  return { kind, description, default: { kind: "value", value }, required: false };
}

/** A key with a computed default. `text` describes it in the reference. */
export function withComputedDefault<T, Unit extends string>(
  kind: ValueKind<T, Unit>,
  text: string,
  compute: (context: DefaultContext) => NoInfer<T>,
  description: string,
): Key<T, Unit> {
  return { kind, description, default: { kind: "computed", text, compute }, required: false };
}
