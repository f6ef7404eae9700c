/** Formats the texts about an object of any kind for the terminal and the browser. Pure. */
import { isMessage } from "@bufbuild/protobuf";
import { BackupTargetSpecSchema } from "#gen/api/blixard/v1/backup_target_pb.ts";
import type { InspectNetworkResponse } from "#gen/api/blixard/v1/connection_pb.ts";
import { NotifierSchema } from "#gen/api/blixard/v1/notifier_pb.ts";
import type { VmSpec } from "#gen/api/blixard/v1/vm_pb.ts";
import type { Volume } from "#gen/api/blixard/v1/volume_pb.ts";
import { formatDuration, formatSize } from "#base/quantity.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { unusedFieldsOfTarget } from "#kinds/declared/backup/backup-target.ts";
import { unusedFieldsOfNotifier } from "#kinds/declared/notifier.ts";
import { redundancyText } from "#kinds/declared/volume.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { nameInStackId } from "#model/stack.ts";
import { isProjectKind, type Kind, nounOf, type ObjectOf, type SpecField } from "#kinds/kind.ts";
import { isSet, readField } from "#kinds/spec.ts";
import { readGivenVm, vmOf } from "#kinds/vm-settings.ts";
import { vmFieldEntries } from "#model/vm/vm-fields.ts";
import { vmSpecFromMessage } from "#wire/vm-spec-codec.ts";
import { referencesIn } from "#kinds/secret-references.ts";
import { labelsText } from "./labels-text.ts";
import { objectPath, stackPath, vmPath } from "./paths.ts";
import type { Property } from "./property.ts";
import { changeText } from "./time.ts";
import { vmFieldText } from "./vm-texts.ts";

/** Titles with values, some of which are empty: the metadata, every field, and the kind's other columns. */
export function objectProperties(
  kind: Kind,
  object: ObjectOf,
  warnings: readonly string[] = [],
  figures: readonly Property[] = [],
): readonly Property[] {
  const { id, name, project, labels, generation, created, updated, appliedFrom } = object.metadata;
  const unused = unusedFieldsOf(object);
  const fields = kind.fields.filter((field) => !unused.includes(field.name));
  // A column replaces the field with the same title, because it may add what the server chose.
  const values = new Map(fields.map((field) => [field.field.title, fieldText(object, field)]));
  for (const { title, text } of kind.columns) values.set(title, text(object) || (values.get(title) ?? ""));
  const paths = pathsByTitle(kind, object);
  return [
    ["Name", name],
    ["ID", id],
    ["Project", isProjectKind(kind) || project === DEFAULT_PROJECT ? "" : project],
    ...vmSettingsProperties(vmOf(object.spec)),
    ...[...values].map(([title, text]): Property => [title, text, paths.get(title)]),
    ...(kind.details?.(object) ?? []).map(([title, text, vm]): Property => [title, text, vm && vmPath(vm)]),
    ...figures,
    ...warnings.map((text) => ["Warning", text] as const),
    ["Labels", labelsText(labels)],
    ["Generation", String(generation)],
    ["Created", changeText(created)],
    ["Changed", generation > 1 ? changeText(updated) : ""],
    ["Stack", nameInStackId(appliedFrom), stackPath(appliedFrom)],
  ];
}

function unusedFieldsOf(object: ObjectOf): readonly string[] {
  if (isMessage(object.spec, BackupTargetSpecSchema)) return unusedFieldsOfTarget(object.spec);
  return isMessage(object, NotifierSchema) ? unusedFieldsOfNotifier(object.assigned?.format ?? "") : [];
}

/** Shows only the settings that are given. */
export function vmSettingsProperties(vm: VmSpec | undefined): readonly Property[] {
  if (vm === undefined) return [];
  const [given, spec] = [readGivenVm(vm), vmSpecFromMessage(vm)];
  return vmFieldEntries.filter(([name]) => name in given).map(([name, { title }]) => [title, vmFieldText(name, spec)]);
}

/** The pages of the objects that its fields use, and of the VMs in its columns. */
function pathsByTitle(kind: Kind, object: ObjectOf): ReadonlyMap<string, string> {
  const paths = new Map<string, string>();
  for (const use of kind.uses?.(object.spec) ?? []) {
    const title = kind.fields.find(({ name }) => use.field === `spec.${name}`)?.field.title;
    const used = kindNamed(use.kind);
    if (title !== undefined && used !== undefined) paths.set(title, objectPath(used, use.name));
  }
  for (const column of kind.columns) {
    const vm = column.vm?.(object);
    if (vm) paths.set(column.title, vmPath(vm));
  }
  return paths;
}

function fieldText(object: ObjectOf, specField: SpecField): string {
  const { spec } = object;
  const { field, isSecret } = specField;
  const value = readField(spec, specField);
  const named = [...referencesIn(object, specField).values()];
  if (named.length > 0) return named.join(", ");
  if (field.isPem === true) return "";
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

/** `NOT protected by a copy; node-2 does not answer` */
export function protectionText(volume: Volume): string {
  const { spec, status } = volume;
  const copies = spec?.copies === 1 ? "one copy, which is lost with its node" : redundancyText(volume);
  return [copies, status?.message, spec?.protect && "protected from deletion"].filter(Boolean).join("; ");
}

/** Lists what does not work on the nodes of a network. */
export function networkProblemTexts({ nodes }: Pick<InspectNetworkResponse, "nodes">): readonly string[] {
  return nodes.flatMap(({ nodeId, problems }) => problems.map((problem) => `${nodeId}: ${problem}`));
}
