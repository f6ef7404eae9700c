/**
 * Says which fields answers leave out, and keeps the placeholder of a hidden value from being stored as a setting. Pure.
 *
 * `src/api/call/hide-details.ts` does the hiding.
 */
import { type DescField, type DescMessage, getOption, type MessageShape } from "@bufbuild/protobuf";
import { for_operators as forOperators, secret } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { MetadataSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { FileMountSchema, VmSpecSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { hasSameContent } from "#base/same-content.ts";
import { invalid } from "#model/names.ts";
import { HIDDEN_CREDENTIAL } from "#model/secret/credentials.ts";

/** The store must read parts of these without its key, so they cannot have the option `secret`. */
const OTHER_SECRET_FIELDS = new Set<DescField>([
  VmSpecSchema.field.environment,
  VmSpecSchema.field.userData,
  FileMountSchema.field.archive,
  MetadataSchema.field.valueSources,
  MetadataSchema.field.lastWriter,
]);

export type Audience = "nobody" | "operators" | "viewers";

const audiences = new WeakMap<DescField, Audience>();

/** Returns the lowest role whose answers have the field. */
export function audienceOf(field: DescField): Audience {
  return audiences.getOrInsertComputed(field, () => {
    if (getOption(field, secret) || OTHER_SECRET_FIELDS.has(field)) return "nobody";
    return getOption(field, forOperators) ? "operators" : "viewers";
  });
}

type Fields = Readonly<Record<string, unknown>>;

/** The same settings twice: as the store has them, and as an answer has them. */
export interface Present<T> {
  readonly stored: T | undefined;
  readonly shown: T | undefined;
}

type ReadPresent = () => Present<unknown>;

const nothingPresent: ReadPresent = () => ({ stored: undefined, shown: undefined });

/**
 * A client may read settings, change one, and send them all back. A setting that is exactly what an answer has shown
 * gets its stored value again. In any other, nobody knows for which value a placeholder stands.
 *
 * @param path of the message in the request, for errors
 * @param readPresent is only called if there is a placeholder. Absent: the object is new
 * @throws BlixardError INVALID_ARGUMENT
 */
export function withTrueValues<D extends DescMessage, T extends MessageShape<D> | undefined>(
  schema: D,
  given: T,
  path: string,
  readPresent: ReadPresent = nothingPresent,
): T {
  return given && (restoreMessage(schema, given, path, readPresent) as T);
}

/** Works like `withTrueValues`, for the labels of an object. */
export function withTrueLabels<T extends Fields>(given: T, readPresent: ReadPresent = nothingPresent): T {
  return restoreMap(given, "labels", readPresent) as T;
}

function inPart(read: ReadPresent, select: (whole: unknown) => unknown): ReadPresent {
  return () => {
    const { stored, shown } = read();
    return { stored: stored && select(stored), shown: shown && select(shown) };
  };
}

function restoreMessage(schema: DescMessage, given: Fields, path: string, read: ReadPresent): Fields {
  const restored = { ...given };
  for (const field of schema.fields) {
    const { localName } = field;
    // No answer has a secret field, so its text is the user's own.
    if (given[localName] === undefined || audienceOf(field) === "nobody") continue;
    const readField = inPart(read, (whole) => (whole as Fields)[localName]);
    restored[localName] = restoreField(field, given[localName], `${path}.${localName}`, readField);
  }
  return restored;
}

function restoreField({ message: schema, fieldKind }: DescField, given: unknown, path: string, read: ReadPresent) {
  if (fieldKind === "map") return restoreMap(given as Fields, path, read);
  if (schema === undefined) return restoreValue(given, path, read);
  if (fieldKind === "message") return restoreMessage(schema, given as Fields, path, read);
  // An update finds a further program by its name, not by its position.
  return (given as readonly Fields[]).map((item, index) => {
    const readItem = inPart(read, (all) => (all as readonly Fields[]).find(({ name }) => name === item["name"]));
    return restoreMessage(schema, item, `${path}[${index}]`, readItem);
  });
}

function restoreMap(given: Fields, path: string, read: ReadPresent): Fields {
  const entries = Object.entries(given).map(([key, value]) => {
    const readEntry = inPart(read, (all) => (all as Fields)[key]);
    return [key, restoreValue(value, `${path}.${key}`, readEntry)] as const;
  });
  return Object.fromEntries(entries);
}

function restoreValue(given: unknown, path: string, read: ReadPresent): unknown {
  if (![given].flat().some((text) => typeof text === "string" && text.includes(HIDDEN_CREDENTIAL))) return given;
  const { stored, shown } = read();
  if (hasSameContent(given, shown)) return stored;
  const hint = "Give the setting with its real value. An update keeps the settings that it leaves out.";
  throw invalid(path, `it contains "${HIDDEN_CREDENTIAL}", which answers have in place of a hidden value`, hint);
}
