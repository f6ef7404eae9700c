/** Validates, compares and shows the spec of any kind, field by field. Pure. */
import { clearField, create, getOption, isMessage, type Message } from "@bufbuild/protobuf";
import { type Duration, durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import { ValueSourcesSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { secret } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { type VmSpec, VmSpecSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { invalid } from "#model/names.ts";
import type { Kind, KindMessage, ObjectOf, SpecField, SpecOf } from "./kind.ts";
import { parseVmSettings, vmOf, vmWithoutSecrets } from "./vm-settings.ts";

/** A field's value as `Field.parse` takes and returns it: sizes in bytes, durations in ms. Undefined: it is absent. */
export type FieldValue = string | number | boolean | readonly string[] | undefined;

export function readField(spec: Message | undefined, { name, field }: SpecField): FieldValue {
  const value = (spec as Readonly<Record<string, unknown>> | undefined)?.[name];
  if (value === undefined) return undefined;
  if (field.kind === "duration") return durationMs(value as Duration);
  return typeof value === "bigint" ? Number(value) : (value as FieldValue);
}

/** A spec with these values. It is not validated. */
export function buildSpec<T extends KindMessage>(
  kind: Kind<T>,
  valueOf: (field: SpecField) => FieldValue,
  vm?: VmSpec,
): SpecOf<T> {
  const entries = kind.fields.map((specField) => {
    const { name, field, descriptor } = specField;
    const value = valueOf(specField);
    if (typeof value !== "number" || field.kind === "integer") return [name, value];
    if (field.kind === "size") return [name, BigInt(value)];
    return [name, value === 0 && !descriptor.proto.proto3Optional ? undefined : durationFromMs(value)];
  });
  return create(kind.specSchema, { ...Object.fromEntries(entries), vm }) as SpecOf<T>;
}

/**
 * The spec after defaults, in its canonical form. Parsing it again changes nothing.
 * @throws BlixardError INVALID_ARGUMENT with the field, such as `spec.maxVms`
 */
export function parseSpec<T extends KindMessage>(kind: Kind<T>, input: Message | undefined): SpecOf<T> {
  function parseField(specField: SpecField): FieldValue {
    const { name, field, descriptor, isRequired, isSecret } = specField;
    const path = `spec.${name}`;
    const value = readField(input, specField);
    if (isRequired && !isSet(input, specField)) throw invalid(path, "a value is required", `${field.summary}.`);
    if (value === undefined && descriptor.proto.proto3Optional) return undefined;
    try {
      return field.parse(value, path);
    } catch (error) {
      // The field's own message quotes the value.
      throw isSecret ? invalid(path, "this value cannot be used", `${field.summary}.`) : error;
    }
  }

  const spec = buildSpec(kind, parseField, kind.vm && parseVmSettings(kind, input));
  return kind.normalize?.(spec) ?? spec;
}

/** As in proto3, zero and empty values count only in `optional` fields. */
export function isSet(spec: Message | undefined, field: SpecField): boolean {
  const value = readField(spec, field);
  if (field.descriptor.proto.proto3Optional) return value !== undefined;
  return Array.isArray(value) ? value.length > 0 : Boolean(value);
}

/** Fields in which two parsed specs differ. */
export function changedFields(kind: Kind, before: Message, after: Message): readonly SpecField[] {
  return kind.fields.filter(
    (field) => JSON.stringify(readField(before, field)) !== JSON.stringify(readField(after, field)),
  );
}

export function withoutSecrets<T extends KindMessage>(kind: Kind<T>, object: ObjectOf<T>): ObjectOf<T> {
  const shown = kind.vm === undefined ? { ...object } : withoutSecretsOfVms(object);
  if (kind.fields.some(({ isSecret }) => isSecret))
    shown.spec = buildSpec(
      kind,
      (field) => (field.isSecret ? undefined : readField(object.spec, field)),
      vmOf(shown.spec),
    );
  for (const field of kind.schema.fields.find(({ name }) => name === "assigned")?.message?.fields ?? []) {
    if (shown.assigned === undefined || !getOption(field, secret)) continue;
    shown.assigned = { ...shown.assigned };
    clearField(shown.assigned, field);
  }
  return shown;
}

/** Returns a copy. The settings of VMs are in the spec, and anywhere in the part `assigned`. */
function withoutSecretsOfVms<T>(value: T): T {
  if (Array.isArray(value)) return value.map(withoutSecretsOfVms) as T;
  if (isMessage(value, VmSpecSchema)) return vmWithoutSecrets(value) as T;
  if (isMessage(value, ValueSourcesSchema)) return undefined as T;
  if (!isMessage(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([name, part]) => [name, withoutSecretsOfVms(part)])) as T;
}
