/**
 * The stored form of a record that has a field with the option `secret`:
 *
 *   seal: the whole record, encrypted with AES-256-GCM ─ the record without its secret fields
 *
 * The second part is what remains if the key is lost. The seal also covers it and the record's place in the store, so
 * nobody can change one, or move a secret to another project, without the key.
 */
import { createCipheriv, createDecipheriv, type KeyObject, randomBytes } from "node:crypto";
import { create, type DescField, type DescMessage, fromBinary, getOption, toBinary } from "@bufbuild/protobuf";
import { reflect, type ReflectMessage } from "@bufbuild/protobuf/reflect";
import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { secret } from "#gen/api/blixard/v1/method_rules_pb.ts";
import * as records from "#gen/store/blixard/store/v1/records_pb.ts";
import { unlessThrown } from "#base/errors.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import type { KeyValue } from "../kv/key-value-store.ts";
import { collectionOf, kindPrefix, parseKey, type RecordKind } from "../kv/keys.ts";

export type StoredRecord = Pick<KeyValue, "key" | "value">;

export interface SealedRecord {
  readonly key: string;
  readonly seal: records.SealRecord;
  readonly publicPart: Uint8Array;
}

/** Besides objects, these records have secret fields. A test compares the table with the proto files. */
export const schemasWithSecrets: ReadonlyMap<RecordKind, DescMessage> = new Map<RecordKind, DescMessage>([
  ["authorities", records.AuthoritiesRecordSchema],
  ["acme-account", records.AcmeAccountRecordSchema],
  ["operations", records.OperationRecordSchema],
]);
export const prefixesWithSecrets = ["objects" as const, ...schemasWithSecrets.keys()].map(kindPrefix);

const CIPHER = "aes-256-gcm";
const NONCE_BYTES = 12;
const WHOLE_TAG = { authTagLength: 16 };
/** The seal is a field that no record has, so a reader without the key still decodes the public part. */
const MARK = new BinaryWriter().tag(2047, WireType.LengthDelimited).finish();

const waysOfSchema = new Map<DescMessage, readonly DescField[]>();

/** Returns the record without its secret fields. Undefined: none of them has a value. */
export function publicPartOf({ key, value }: StoredRecord): Uint8Array | undefined {
  const kind = collectionOf(key) as RecordKind;
  const schema = kind === "objects" ? kindNamed(parseKey(key)?.parts[0] ?? "")?.schema : schemasWithSecrets.get(kind);
  if (schema === undefined || waysToSecrets(schema).length === 0) return undefined;
  const message = fromBinary(schema, value);
  return clearSecrets(reflect(schema, message)) ? toBinary(schema, message) : undefined;
}

/** Returns the fields that are secret or contain a secret one. Every request asks, and reading an option is slow. */
function waysToSecrets(schema: DescMessage): readonly DescField[] {
  return waysOfSchema.getOrInsertComputed(schema, () =>
    schema.fields.filter(
      (field) => getOption(field, secret) || (field.message !== undefined && waysToSecrets(field.message).length > 0),
    ),
  );
}

/** Returns whether there were any. */
function clearSecrets(message: ReflectMessage): boolean {
  const results = waysToSecrets(message.desc).flatMap((field) => {
    if (!message.isSet(field)) return [];
    if (getOption(field, secret)) {
      message.clear(field);
      return [true];
    }
    if (field.message === undefined) return [];
    const parts = field.fieldKind === "message" ? [message.get(field)] : [...message.get(field).values()];
    return (parts as ReflectMessage[]).map(clearSecrets);
  });
  return results.includes(true);
}

export function sealRecord(record: StoredRecord, publicPart: Uint8Array, keyId: string, key: KeyObject): Uint8Array {
  const nonce = randomBytes(NONCE_BYTES);
  const cipher = createCipheriv(CIPHER, key, nonce, WHOLE_TAG).setAAD(contextOf(record.key, publicPart));
  const content = Buffer.concat([cipher.update(record.value), cipher.final()]);
  const seal = create(records.SealRecordSchema, { keyId, nonce, content, tag: cipher.getAuthTag() });
  return new BinaryWriter().raw(MARK).bytes(toBinary(records.SealRecordSchema, seal)).raw(publicPart).finish();
}

export function isSealed({ value }: StoredRecord): boolean {
  return value[0] === MARK[0] && value[1] === MARK[1];
}

/** Returns undefined if the record is not sealed, or its seal is damaged. */
export function parseSealed(record: StoredRecord): SealedRecord | undefined {
  if (!isSealed(record)) return undefined;
  const reader = new BinaryReader(record.value);
  reader.tag();
  const seal = unlessThrown(() => fromBinary(records.SealRecordSchema, reader.bytes()));
  return seal && { key: record.key, seal, publicPart: record.value.subarray(reader.pos) };
}

/** Returns undefined if the record was changed or moved. */
export function openRecord({ seal, publicPart, ...record }: SealedRecord, key: KeyObject): Uint8Array | undefined {
  return unlessThrown(() => {
    const decipher = createDecipheriv(CIPHER, key, seal.nonce, WHOLE_TAG);
    decipher.setAAD(contextOf(record.key, publicPart)).setAuthTag(seal.tag);
    return new Uint8Array(Buffer.concat([decipher.update(seal.content), decipher.final()]));
  });
}

function contextOf(place: string, publicPart: Uint8Array): Uint8Array {
  return new BinaryWriter().string(place).raw(publicPart).finish();
}
