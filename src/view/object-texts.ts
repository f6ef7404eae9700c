/** Formats the texts about an object of any kind for the terminal and the browser. Pure. */
import { formatDuration, formatSize } from "#base/quantity.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { type Kind, nounOf, type ObjectOf, type SpecField } from "#kinds/kind.ts";
import { isSet, readField } from "#kinds/spec.ts";
import { labelsText } from "./labels-text.ts";
import { changeText } from "./time.ts";

/** Titles with values, some of which are empty: the metadata, every field, and the kind's other columns. */
export function objectProperties(
  kind: Kind,
  object: ObjectOf,
  warnings: readonly string[] = [],
): readonly (readonly [string, string])[] {
  const { id, name, project, labels, generation, created, updated, appliedFrom } = object.metadata;
  // A column replaces the field with the same title, because it may add what the server chose.
  const values = new Map(kind.fields.map((field) => [field.field.title, fieldText(object, field)]));
  for (const { title, text } of kind.columns) values.set(title, text(object) || (values.get(title) ?? ""));
  return [
    ["Name", name],
    ["ID", id],
    ["Project", kind.isProject || project === DEFAULT_PROJECT ? "" : project],
    ...values,
    ...(kind.details?.(object) ?? []),
    ...warnings.map((text) => ["Warning", text] as const),
    ["Labels", labelsText(labels)],
    ["Generation", String(generation)],
    ["Created", changeText(created)],
    ["Changed", generation > 1 ? changeText(updated) : ""],
    ["Applied from", appliedFrom],
  ];
}

function fieldText({ spec }: ObjectOf, specField: SpecField): string {
  const { field, isSecret } = specField;
  const value = readField(spec, specField);
  if (isSecret) return "not shown";
  if (typeof value === "boolean") return value ? "yes" : "no";
  if (value === undefined || !isSet(spec, specField)) return field.otherwise ?? "";
  if (typeof value !== "number") return typeof value === "string" ? value : value.join(" ");
  if (field.kind === "size") return formatSize(value);
  return field.kind === "duration" ? formatDuration(value) : String(value);
}

/** `Networks` */
export function kindTitle({ plural }: Kind): string {
  return `${plural.charAt(0).toUpperCase()}${nounOf(plural).slice(1)}`;
}
