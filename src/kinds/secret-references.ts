/**
 * A secret field of any kind can name a secret, as `${secret:NAME}`. Admission puts the value into the spec, and records
 * the name in the metadata. So the kind's rules and the nodes see only values, and users see only names. Pure.
 *
 * A secret has one purpose. Otherwise, an operator could give a backup key to a VM, or send an S3 password as the ID of
 * a key. Because the spec has a copy, a new value that does not fit leaves a working certificate in place.
 */
import { create, type Message } from "@bufbuild/protobuf";
import { type SecretReference, SecretReferenceSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { invalid } from "#model/names.ts";
import type { Kind, KindView, ObjectOf, SpecField, Use } from "./kind.ts";
import { readField } from "./spec.ts";
import { findSecret, useOfSecret, versionOf } from "./declared/secret/secret.ts";
import { bytesOf, hasValue, textForField } from "#model/secret/secret-value.ts";

const MARK = "${secret:";
/** Everybody sees the text before the name. So it can only be the name of a header, and a word such as `Bearer`. */
const REFERENCE = /^([\w.-]{1,100}=(?:[A-Za-z-]{1,16} )?)?\$\{secret:([a-z0-9-]{1,63})\}$/;
const MAXIMUM_REFERENCES = 16;

export function referenceText({ prefix, secret }: Pick<SecretReference, "prefix" | "secret">): string {
  return `${prefix}${MARK}${secret}}`;
}

/** Returns the references in a request's spec, without versions. @throws BlixardError INVALID_ARGUMENT */
export function findReferences(kind: Kind, spec: Message | undefined): readonly SecretReference[] {
  const fields = kind.fields.filter(({ name }) => kind.secretPurposes?.[name] !== undefined);
  const references = fields.flatMap((field) =>
    [readField(spec, field)].flat().flatMap((text, index) => {
      if (typeof text !== "string" || !text.includes(MARK)) return [];
      const [, prefix = "", secret] = REFERENCE.exec(text) ?? [];
      if (secret !== undefined && (prefix === "" || isList(field)))
        return [create(SecretReferenceSchema, { field: field.name, index, prefix, secret })];
      const example = referenceText({ prefix: isList(field) ? "authorization=Bearer " : "", secret: "NAME" });
      throw invalid(`spec.${field.name}`, "this does not name a secret", `Write it like this: ${example}.`);
    }),
  );
  if (references.length <= MAXIMUM_REFERENCES) return references;
  throw invalid("spec", "it names too many secrets", `Name at most ${MAXIMUM_REFERENCES}.`);
}

export function usesOfReferences(references: readonly SecretReference[]): readonly Use[] {
  return references.map(({ secret, field }) => useOfSecret(secret, `spec.${field}`));
}

/** Replaces the names with the present values. @throws BlixardError INVALID_ARGUMENT, OBJECT_NOT_FOUND */
export function resolveReferences(view: KindView, kind: Kind, project: string, given: Message | undefined) {
  let spec = given;
  const secretReferences = findReferences(kind, given).map((reference) => {
    const { secret: name, prefix } = reference;
    const field = `spec.${reference.field}`;
    const secret = findSecret(view, { project, name, field }, kind.secretPurposes?.[reference.field] ?? "vms");
    if (!hasValue(secret.spec))
      throw invalid(field, `secret ${name} has lost its value`, `Set it with \`blixard secret update ${name}\`.`);
    const isPem = fieldOf(kind, reference)?.field.isPem === true;
    spec &&= withText(kind, spec, reference, `${prefix}${textForField(bytesOf(secret.spec), isPem)}`);
    return { ...reference, version: versionOf(secret) };
  });
  return { spec, secretReferences };
}

/** Returns the spec as its author wrote it. */
export function withReferences(kind: Kind, { metadata, spec }: ObjectOf): Message {
  return metadata.secretReferences.reduce((last, each) => withText(kind, last, each, referenceText(each)), spec);
}

/** Returns the texts by which a field names secrets, by their place in its list. */
export function referencesIn({ metadata }: ObjectOf, { name }: SpecField): ReadonlyMap<number, string> {
  const own = metadata.secretReferences.filter(({ field }) => field === name);
  return new Map(own.map((reference) => [reference.index, referenceText(reference)]));
}

/** Says whether the field has a secret value that `withReferences` does not replace. */
export function hasOwnSecret(object: ObjectOf, field: SpecField): boolean {
  const named = referencesIn(object, field);
  return field.isSecret && [readField(object.spec, field)].flat().some((text, index) => text && !named.has(index));
}

function withText(kind: Kind, spec: Message, reference: SecretReference, text: string): Message {
  const field = fieldOf(kind, reference);
  const value = field && readField(spec, field);
  return { ...spec, [reference.field]: typeof value === "object" ? value.toSpliced(reference.index, 1, text) : text };
}

function fieldOf(kind: Kind, reference: SecretReference): SpecField | undefined {
  return kind.fields.find(({ name }) => name === reference.field);
}

function isList({ descriptor }: SpecField): boolean {
  return descriptor.fieldKind === "list";
}
