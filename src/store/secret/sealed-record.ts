/**
 * The stored form of a record that has secrets:
 *
 *   seal: the whole record, encrypted with AES-256-GCM ─ the record without them (`public-part.ts`)
 *
 * The second part is what remains if the key is lost. The seal also covers it and the record's place in the store, so
 * nobody can change one, or move a secret to another project, without the key.
 */
import { createCipheriv, createDecipheriv, type KeyObject, randomBytes } from "node:crypto";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import * as records from "#gen/store/blixard/store/v1/records_pb.ts";
import { unlessThrown } from "#base/errors.ts";
import { LOST_VALUE } from "#model/secret/lost-settings.ts";
import type { KeyValue } from "../kv/key-value-store.ts";

export type StoredRecord = Pick<KeyValue, "key" | "value">;

export interface SealedRecord {
  readonly key: string;
  readonly seal: records.SealRecord;
  readonly publicPart: Uint8Array;
  /** The public part as it is stored, and as the seal covers it. */
  readonly tail: Uint8Array;
}

const CIPHER = "aes-256-gcm";
const NONCE_BYTES = 12;
const WHOLE_TAG = { authTagLength: 16 };
/** The seal is a field that no record has, so a reader without the key decodes the public part, or nothing. */
const MARK = new BinaryWriter().tag(2047, WireType.LengthDelimited).finish();
/**
 * No message begins with this byte. It precedes a public part with placeholders, which a reader without the key must not
 * take for the record: `cluster recover` of release 0.1.0 would write them into assignments.
 */
const BARRIER = Uint8Array.of(0);

export function sealRecord(record: StoredRecord, publicPart: Uint8Array, keyId: string, key: KeyObject): Uint8Array {
  const nonce = randomBytes(NONCE_BYTES);
  const tail = Buffer.from(publicPart).includes(LOST_VALUE) ? Buffer.concat([BARRIER, publicPart]) : publicPart;
  const cipher = createCipheriv(CIPHER, key, nonce, WHOLE_TAG).setAAD(contextOf(record.key, tail));
  const content = Buffer.concat([cipher.update(record.value), cipher.final()]);
  const seal = create(records.SealRecordSchema, { keyId, nonce, content, tag: cipher.getAuthTag() });
  return new BinaryWriter().raw(MARK).bytes(toBinary(records.SealRecordSchema, seal)).raw(tail).finish();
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
  const start = reader.pos + (record.value[reader.pos] === BARRIER[0] ? BARRIER.length : 0);
  const parts = { publicPart: record.value.subarray(start), tail: record.value.subarray(reader.pos) };
  return seal && { key: record.key, seal, ...parts };
}

/** Returns undefined if the record was changed or moved. */
export function openRecord({ seal, tail, ...record }: SealedRecord, key: KeyObject): Uint8Array | undefined {
  return unlessThrown(() => {
    const decipher = createDecipheriv(CIPHER, key, seal.nonce, WHOLE_TAG);
    decipher.setAAD(contextOf(record.key, tail)).setAuthTag(seal.tag);
    return new Uint8Array(Buffer.concat([decipher.update(seal.content), decipher.final()]));
  });
}

function contextOf(place: string, tail: Uint8Array): Uint8Array {
  return new BinaryWriter().string(place).raw(tail).finish();
}
