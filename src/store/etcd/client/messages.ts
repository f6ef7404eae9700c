/** Converts between the port's values and etcd's messages. Pure. */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import {
  Compare_CompareResult,
  Compare_CompareTarget,
  type CompareSchema,
  type RequestOpSchema,
  type TxnRequest,
  TxnRequestSchema,
  type TxnResponse,
} from "#gen/etcd/etcd/etcdserverpb/rpc_pb.ts";
import { type Event, Event_EventType, type KeyValue as KeyValueMessage } from "#gen/etcd/etcd/mvccpb/kv_pb.ts";
import { BlixardError } from "#base/errors.ts";
import {
  type Compare,
  keyOrPrefixOf,
  type KeyValue,
  type StoreOperation,
  type Transaction,
  type TransactionResult,
  type WatchEvent,
} from "../../kv/key-value-store.ts";

export function keyBytes(key: string): Uint8Array {
  return Buffer.from(key, "utf8");
}

/** End of the range of all keys with the prefix: the prefix with its last byte increased by one. */
export function prefixEnd(prefix: string): Uint8Array {
  const end = Buffer.from(prefix, "utf8");
  // UTF-8 never contains the byte 0xff, so this cannot overflow.
  end.writeUInt8(end.readUInt8(end.length - 1) + 1, end.length - 1);
  return end;
}

/** The first key after `key`. */
export function keyAfter(key: string): Uint8Array {
  return Buffer.concat([Buffer.from(key, "utf8"), Buffer.of(0)]);
}

export function idToHex(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}

/** @throws BlixardError INVALID_ARGUMENT */
export function idFromHex(hex: string): bigint {
  if (!/^[0-9a-f]{1,16}$/.test(hex)) throw new BlixardError("INVALID_ARGUMENT", `${JSON.stringify(hex)} is not an ID`);
  return BigInt(`0x${hex}`);
}

/** The IDs of leases are signed in messages, but unsigned everywhere else. */
export function leaseIdFromHex(hex: string): bigint {
  return BigInt.asIntN(64, idFromHex(hex));
}

export function keyValueFromMessage(message: KeyValueMessage): KeyValue {
  return {
    key: textOf(message.key),
    value: message.value,
    createRevision: message.createRevision,
    modRevision: message.modRevision,
    leaseId: message.lease === 0n ? undefined : idToHex(message.lease),
  };
}

export function watchEventFromMessage({ type, kv }: Event): WatchEvent | undefined {
  if (kv === undefined) return undefined;
  if (type === Event_EventType.PUT) return { kind: "put", entry: keyValueFromMessage(kv) };
  return { kind: "delete", key: textOf(kv.key), modRevision: kv.modRevision };
}

export function txnRequestOf(transaction: Transaction): TxnRequest {
  return create(TxnRequestSchema, {
    compare: transaction.compare.map(compareInit),
    success: transaction.success.map(requestOpOf),
    failure: (transaction.failure ?? []).map(requestOpOf),
  });
}

export function transactionResultOf(response: TxnResponse, transaction: Transaction): TransactionResult {
  const branch = response.succeeded ? transaction.success : (transaction.failure ?? []);
  const gets = branch.flatMap((operation, index) => {
    if (operation.kind !== "get") return [];
    const answer = response.responses[index]?.response;
    const [entry] = answer?.case === "responseRange" ? answer.value.kvs : [];
    return [entry === undefined ? undefined : keyValueFromMessage(entry)];
  });
  return { succeeded: response.succeeded, revision: response.header?.revision ?? 0n, gets };
}

function compareInit(compare: Compare): MessageInitShape<typeof CompareSchema> {
  const { EQUAL, GREATER, LESS } = Compare_CompareResult;
  const { CREATE, MOD } = Compare_CompareTarget;
  const key = keyBytes(keyOrPrefixOf(compare));
  const notCreated = { case: "createRevision", value: 0n } as const;
  switch (compare.kind) {
    case "modRevision":
      return { result: EQUAL, target: MOD, key, targetUnion: { case: "modRevision", value: compare.equals } };
    case "createRevision":
      return { result: EQUAL, target: CREATE, key, targetUnion: { case: "createRevision", value: compare.equals } };
    case "exists":
      return { result: GREATER, target: CREATE, key, targetUnion: notCreated };
    case "prefixEmpty":
      // This comparison holds only if the range is empty, because every key has a revision.
      return { result: EQUAL, target: CREATE, key, rangeEnd: prefixEnd(compare.prefix), targetUnion: notCreated };
    case "prefixNotNewer": {
      const targetUnion = { case: "modRevision", value: compare.than + 1n } as const;
      return { result: LESS, target: MOD, key, rangeEnd: prefixEnd(compare.prefix), targetUnion };
    }
  }
}

function requestOpOf(operation: StoreOperation): MessageInitShape<typeof RequestOpSchema> {
  const key = keyBytes(keyOrPrefixOf(operation));
  switch (operation.kind) {
    case "put": {
      const lease = operation.leaseId === undefined ? 0n : leaseIdFromHex(operation.leaseId);
      return { request: { case: "requestPut", value: { key, value: operation.value, lease } } };
    }
    case "delete":
      return { request: { case: "requestDeleteRange", value: { key } } };
    case "deletePrefix":
      return { request: { case: "requestDeleteRange", value: { key, rangeEnd: prefixEnd(operation.prefix) } } };
    case "get":
      return { request: { case: "requestRange", value: { key } } };
  }
}

function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("utf8");
}
