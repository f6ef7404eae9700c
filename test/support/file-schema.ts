/** Checks a file against the JSON Schema that editors use, with a parser and a validator that know nothing of ours. */
import { readFileSync } from "node:fs";
import { getStaticTOMLValue, parseTOML } from "toml-eslint-parser";
import { fromJSONSchema } from "zod";

const text = readFileSync(new URL("../../docs/reference/file.schema.json", import.meta.url), "utf8");
const schema = fromJSONSchema(JSON.parse(text) as Parameters<typeof fromJSONSchema>[0]);

export function followsFileSchema(toml: string): boolean {
  return schema.safeParse(getStaticTOMLValue(parseTOML(toml))).success;
}
