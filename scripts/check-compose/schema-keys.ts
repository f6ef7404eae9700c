/** Compares the reader's tables with the JSON Schema of the Compose specification. */
import { topKeys } from "#cli/compose/read/keys.ts";
import type { Keys } from "#cli/compose/read/shapes.ts";

interface Schema {
  readonly $ref?: string;
  readonly $defs?: Readonly<Record<string, Schema>>;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly patternProperties?: Readonly<Record<string, Schema>>;
  readonly items?: Schema;
  readonly oneOf?: readonly Schema[];
  readonly allOf?: readonly Schema[];
}

/** It does not look inside of a key for which the tables have no further keys. */
export function findUnknownKeys(json: string): readonly string[] {
  const root: Schema = JSON.parse(json);
  function propertiesOf(schema: Schema | undefined): readonly (readonly [string, Schema])[] {
    if (schema === undefined) return [];
    const { $ref = "", properties = {}, patternProperties = {}, items, oneOf = [], allOf = [] } = schema;
    const inner = [
      root.$defs?.[$ref.replace("#/$defs/", "")],
      items,
      ...oneOf,
      ...allOf,
      ...Object.values(patternProperties),
    ];
    return [...Object.entries(properties), ...inner.flatMap(propertiesOf)];
  }
  function unknownIn(schema: Schema, keys: Keys, prefix: string): readonly string[] {
    return propertiesOf(schema).flatMap(([name, inner]) => {
      const key = keys[name];
      if (key === undefined) return `${prefix}${name}`;
      return key.inner === undefined ? [] : unknownIn(inner, key.inner, `${prefix}${name}.`);
    });
  }
  return unknownIn(root, topKeys, "");
}
