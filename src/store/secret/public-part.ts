/**
 * Decides which records are encrypted, and what remains readable of them: everything but the fields with the option
 * `secret`, and with placeholders for the settings of VMs that may be passwords. Every write passes here, so this works
 * on the encoded bytes, and decodes nothing else.
 */
import { type DescField, type DescMessage, getOption } from "@bufbuild/protobuf";
import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { secret } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { VmProgramSchema, VmSpecSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { ApplyPartRecordSchema, ApplyRecordSchema, StackRecordSchema } from "#gen/store/blixard/store/v1/apply_pb.ts";
import * as records from "#gen/store/blixard/store/v1/records_pb.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { placeholders } from "#model/secret/lost-settings.ts";
import type { KeyValue } from "../kv/key-value-store.ts";
import { collectionOf, kindPrefix, parseKey, type RecordKind } from "../kv/keys.ts";

/** Besides objects, these records can have secrets. A test compares the table with the proto files. */
export const schemasWithSecrets: ReadonlyMap<RecordKind, DescMessage> = new Map<RecordKind, DescMessage>([
  ["vms", records.VmRecordSchema],
  ["assign", records.AssignmentRecordSchema],
  ["status", records.VmStatusRecordSchema],
  ["images", records.ImageRecordSchema],
  ["authorities", records.AuthoritiesRecordSchema],
  ["acme-account", records.AcmeAccountRecordSchema],
  ["operations", records.OperationRecordSchema],
  ["applies", ApplyRecordSchema],
  ["apply-parts", ApplyPartRecordSchema],
  ["stacks", StackRecordSchema],
]);
export const prefixesWithSecrets = ["objects" as const, ...schemasWithSecrets.keys()].map(kindPrefix);

/** Returns the same bytes if they have no secret. Undefined: the field is left out. */
type Rule = (value: Uint8Array) => Uint8Array | undefined;
/** The keys are the numbers of fields. */
type Rules = ReadonlyMap<number, Rule>;

const rulesOfSchema = new Map<DescMessage, Rules>();
const MAP_VALUE_FIELD = 2;

/** Undefined: the record has no secret. @throws Error if it is not a message */
export function publicPartOf({ key, value }: Pick<KeyValue, "key" | "value">): Uint8Array | undefined {
  const kind = collectionOf(key) as RecordKind;
  const schema = kind === "objects" ? kindNamed(parseKey(key)?.parts[0] ?? "")?.schema : schemasWithSecrets.get(kind);
  const part = schema === undefined ? value : rewrite(value, rulesOf(schema));
  return part === value ? undefined : part;
}

export function canHaveSecrets(schema: DescMessage): boolean {
  return rulesOf(schema).size > 0;
}

function rulesOf(schema: DescMessage): Rules {
  return rulesOfSchema.getOrInsertComputed(schema, () => {
    const rules = schema.fields.map((field) => [field.number, ruleOf(field)] as const);
    return new Map(rules.flatMap(([number, rule]) => (rule === undefined ? [] : [[number, rule]])));
  });
}

function ruleOf(field: DescField): Rule | undefined {
  if (getOption(field, secret)) return () => undefined;
  if (
    (field.parent === VmSpecSchema || field.parent === VmProgramSchema) &&
    Object.hasOwn(placeholders, field.localName)
  ) {
    const placeholderOf = placeholders[field.localName as keyof typeof placeholders];
    return (value) => (value.length === 0 ? value : Buffer.from(placeholderOf(Buffer.from(value).toString())));
  }
  // Records keep the spec of a VM encoded, in a field of bytes.
  const schema = field.message ?? (field.name === "spec" ? VmSpecSchema : undefined);
  if (schema === undefined || !canHaveSecrets(schema)) return undefined;
  const rules = rulesOf(schema);
  const inMessage: Rule = (value) => rewrite(value, rules);
  return field.fieldKind === "map" ? (entry) => rewrite(entry, new Map([[MAP_VALUE_FIELD, inMessage]])) : inMessage;
}

function rewrite(message: Uint8Array, rules: Rules): Uint8Array {
  if (rules.size === 0) return message;
  const reader = new BinaryReader(message);
  let writer: BinaryWriter | undefined;
  let copied = 0;
  while (reader.pos < reader.len) {
    const start = reader.pos;
    const [number, type] = reader.tag();
    const rule = type === WireType.LengthDelimited ? rules.get(number) : undefined;
    if (rule === undefined) {
      reader.skip(type, number);
      continue;
    }
    const value = reader.bytes();
    const next = rule(value);
    if (next === value) continue;
    writer = (writer ?? new BinaryWriter()).raw(message.subarray(copied, start));
    if (next !== undefined) writer.tag(number, type).bytes(next);
    copied = reader.pos;
  }
  return writer?.raw(message.subarray(copied)).finish() ?? message;
}
