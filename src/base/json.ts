/**
 * Reads JSON that other programs wrote. A schema decides whether it has the expected types, so no code after it needs a
 * type assertion. Schemas name only the fields that Blixard uses. Pure.
 */
import { unlessThrown } from "./errors.ts";
import * as z from "zod/mini";

/** A field that may be missing. Go writes `null` for empty lists and maps, so that counts as missing, too. */
export function omittable<Schema extends z.ZodMiniType>(schema: Schema) {
  const withoutNull = z.transform((value: z.output<Schema> | null) => value ?? undefined);
  return z.optional(z.pipe(z.nullable(schema), withoutNull));
}

/** Creates the caller's error. `problem` is a clause that names the field, and never quotes its value. */
type Refuse = (problem: string) => Error;

/** @throws the result of `refuse` */
export function parseJson<Schema extends z.ZodMiniType>(
  schema: Schema,
  text: string,
  refuse: Refuse,
): z.output<Schema> {
  const value = decode(text);
  if (value === undefined) throw refuse("it is not JSON");
  return parseValue(schema, value, refuse);
}

/** Checks JSON that is decoded already. @throws the result of `refuse` */
export function parseValue<Schema extends z.ZodMiniType>(
  schema: Schema,
  value: unknown,
  refuse: Refuse,
): z.output<Schema> {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  const [issue] = result.error.issues;
  const field = z.core.toDotPath(issue?.path ?? []).slice(0, MAXIMUM_FIELD_LENGTH);
  const expected = issue?.code === "invalid_type" ? typeNames[issue.expected] : undefined;
  throw refuse(`${field === "" ? "it" : `"${field}"`} is not ${expected ?? "valid"}`);
}

/**
 * Reads a line of a stream or a log, in which other lines are normal. Undefined if the text does not match the schema.
 */
export function matchJson<Schema extends z.ZodMiniType>(schema: Schema, text: string): z.output<Schema> | undefined {
  return schema.safeParse(decode(text)).data;
}

const MAXIMUM_FIELD_LENGTH = 200;

const typeNames: Readonly<Record<string, string>> = {
  array: "a list",
  boolean: "true or false",
  int: "a whole number",
  number: "a number",
  object: "an object",
  record: "an object",
  string: "a string",
};

/** The error is dropped, because its message quotes the text, which may contain secrets. */
function decode(text: string): unknown {
  return unlessThrown((): unknown => JSON.parse(text));
}
